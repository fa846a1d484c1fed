"""A cluster in the sandbox, the states that its user intends, and the invariants."""

import time
from contextlib import suppress
from dataclasses import dataclass
from itertools import count

from tests.operations.model import NEW, WIPED, State, outcomes, rebuilt
from tests.operations.observation import Observation, Unsettled, observe, user_files
from tests.operations.shell import Result, Shell, Violation
from tests.operations.user import User
from tests.support.polling import pauses

ENABLE_AUTH = (
    '(eval "$(conclave env)"; export ETCDCTL_{COMMAND,DIAL}_TIMEOUT=1m; '
    "etcdctl user add root:secret && etcdctl user grant-role root root && etcdctl auth enable)"
)
REBUILDS = ("conclave recover", "conclave snapshot restore")


@dataclass(frozen=True)
class Setup:
    engine: str
    size: int
    tls: str
    has_auth: bool
    has_volume: bool

    @property
    def login(self) -> str:
        """The option that a real etcd needs for maintenance and membership changes."""
        needs_user = self.engine == "etcd" and self.has_auth and "cert-auth" not in self.tls
        return " --user root" if needs_user else ""


class Cluster:
    seen: Observation
    """The cluster at the last check."""
    intended: set[State]
    """The next check must find one of these states."""

    def __init__(self, shell: Shell, setup: Setup, etcd: str) -> None:
        self.shell, self.setup, self.user = shell, setup, User(shell)
        self.data = "volume/data" if setup.has_volume else "disk/home/conclave/default"
        self._etcd = etcd
        self._commands: list[str] = []
        self._files = {}

    def create(self) -> None:
        """Start a new cluster with one key that is in the backup, and one that is not."""
        setup, shell = self.setup, self.shell
        options = [
            f"--engine {setup.engine} --election-timeout 1000 --bcrypt-cost 4",
            self._etcd and setup.engine == "etcd" and f"--etcd {self._etcd}",
            setup.has_volume and f"--data {self.data}",
            setup.tls,
        ]
        if setup.engine == "etcd" and setup.has_auth and not self._etcd:
            # A member of etcd 3.5.1 that has joined through a snapshot rejects simple tokens.
            shell.require("printf %032d 1 > jwt.key")
            options.append("--auth-token jwt,sign-method=HS256,priv-key=$WORK/jwt.key")
        if self._files and setup.has_volume:
            shell.require(f"rm {self.data}/notes")
        shell.require(f"conclave up {setup.size} -q {' '.join(filter(None, options))}")
        if setup.has_auth:
            shell.require(ENABLE_AUTH)
        self._numbers = count(1)
        self.intended = {State((NEW,) * setup.size)}
        self.write()
        shell.require(f"conclave snapshot save backup.db{setup.login}")
        notes = "volume/{,data/}notes" if setup.has_volume else "disk/home/notes"
        shell.require(f"echo mine | tee {notes}")
        self.write()
        self._files = user_files()
        self.seen = self._observe()
        self._check_state(self.seen.state)

    def next_put(self) -> str:
        key = f"k{next(self._numbers)}"
        return f"conclave kv put {key} {key}" + " --user root" * self.setup.has_auth

    def write(self) -> None:
        self.perform(self.next_put())
        self._commands.clear()

    def perform(self, command: str) -> None:
        """Run a command without a fault. It must succeed, at the latest after its hint."""
        if not self.user.complete(command, self.shell.run(command)):
            self.user.restore_health()
            self.shell.require(command)
        self._expect([(command, True)])

    def conclude(self, *attempts: tuple[str, Result]) -> None:
        """Follow the hints of concurrent commands that were allowed to fail."""
        self._expect([(line, self.user.complete(line, result)) for line, result in attempts])

    def _expect(self, commands: list[tuple[str, bool]]) -> None:
        self._commands += [command for command, _ in commands]
        self.intended = outcomes(self.intended, commands, self.setup.engine)

    def check(self) -> None:
        """Follow hints until the cluster is healthy, and check the invariants."""
        if self.intended == {WIPED} and len(self._commands) == 1:
            self._check_files()
            self.create()
        else:
            self._check_survivor()
        self._commands.clear()
        self.user = User(self.shell)

    def _observe(self) -> Observation:
        """A read may meet an election, or the late effect of a killed command."""
        for pause_s in pauses(self.shell.timeout_s):
            with suppress(Unsettled):
                return observe(self.shell, self.user.restore_health())
            time.sleep(pause_s)
        return observe(self.shell, self.user.restore_health())

    def _check_survivor(self) -> None:
        now = self._observe()
        self.shell.script.append("conclave wait healthy")
        self._accept_hints()
        self._check_state(now.state)
        self._check_files()
        if not now.state.keys:  # the wipe has happened, and `up` has created a default cluster
            self.shell.require("conclave down --wipe --yes")
            self.create()
            return
        if changed := dict(now.settings.items() - self.seen.settings.items()):
            raise Violation(f"settings have changed: {changed}")
        self._check_stores(now)
        self.seen = now

    def _accept_hints(self) -> None:
        """A hint may promote a learner. It must not change the cluster's size or its keys."""
        for command, has_succeeded in self.user.followed:
            self._commands.append(command)
            if command.startswith("conclave promote"):
                self._expect([(command, has_succeeded)])
            elif command.startswith(REBUILDS):
                self.intended |= {rebuilt(state, self.setup.engine) for state in self.intended}

    def _check_state(self, actual: State) -> None:
        if not any(state.allows(actual) for state in self.intended):
            has_keys = any(state.keys == actual.keys for state in self.intended)
            intended = "\n      or: ".join(sorted(map(str, self.intended)))
            raise Violation(
                f"the cluster is healthy with the wrong {'members' if has_keys else 'keys'}\n"
                f"   found: {actual}\nintended: {intended}"
            )
        self.intended = {actual}

    def _check_files(self) -> None:
        for path, _ in self._files.items() - user_files().items():
            raise Violation(f"the user's file {path} was deleted or overwritten")

    def _check_stores(self, now: Observation) -> None:
        for inode in self.seen.stores.keys() - now.stores.keys():
            raise Violation(f"the store {self.seen.stores[inode]} was deleted, and not set aside")
        if not any(command.startswith(REBUILDS) for command in self._commands):
            for name, _ in self.seen.member_ids.items() - now.member_ids.items():
                if name not in " ".join(self._commands).split():
                    raise Violation(f"{name} was replaced, but no command names it")
