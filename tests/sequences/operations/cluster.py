"""The cluster `default` in the sandbox, the states that its user intends, and the invariants."""

import json
import re
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import count

from tests.sequences.operations.checks.backups import Backups
from tests.sequences.operations.checks.durability import Journal
from tests.sequences.operations.checks.exits import Exits
from tests.sequences.operations.checks.files import (
    deleted_stores,
    public_stores,
    stores_in,
    user_files,
)
from tests.sequences.operations.checks.space import Leftovers, unreturned_space
from tests.sequences.operations.model import BACKUP_KEYS, NEW, WIPED, State, outcomes, rebuilt
from tests.sequences.operations.neighbours import Neighbours, is_running
from tests.sequences.operations.observation import Observation, Unsettled, observe
from tests.sequences.operations.shell import WORK, Result, Shell, Violation
from tests.sequences.operations.user import User
from tests.support.polling import pauses

AS_CLIENT = '(eval "$(conclave env -c default)"; export ETCDCTL_{COMMAND,DIAL}_TIMEOUT=1m; %s)'
ADD_BALLAST = "for n in {1..%d}; do head -c 1M /dev/urandom | etcdctl put ballast/$n || exit; done"
ENABLE_AUTH = (
    "etcdctl user add root:secret && etcdctl user grant-role root root && etcdctl auth enable"
)
REBUILDS = ("conclave recover", "conclave snapshot restore")
DEFRAGS = re.compile(r"^(with_writer )?conclave defrag ")
NAMES_CLUSTER = re.compile(r" (-c|--cluster) ")


@dataclass(frozen=True)
class Setup:
    engine: str
    size: int
    tls: str
    has_auth: bool
    has_volume: bool
    mount_points: tuple[str, ...]
    """The nodes whose directories are disks of their own. Needs the volume."""
    ballast_mib: int
    """Data beside the keys that the model knows."""
    neighbours: tuple[str, ...]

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
        self.shell, self.setup, self.user = shell, setup, User(shell, self.run)
        self.data = "volume/data" if setup.has_volume else "disk/home/conclave/default"
        self.has_fault = False
        """Whether a node may fail before the next check."""
        self.new_settings: dict[str, str] = {}
        """The settings that must have changed at the next check."""
        self._etcd = etcd
        self._commands: list[str] = []
        self._files, self._stores = {}, {}
        self._lives = count(1)
        self._neighbours, self._backups = Neighbours(shell), Backups(shell, etcd)
        self._journal, self._exits = Journal(), Exits(WORK / self.data)
        self._leftovers = Leftovers()

    @property
    def keys(self) -> frozenset[str]:
        """The intended keys, while no failed command leaves them open."""
        (keys,) = {state.keys for state in self.intended}
        return keys

    @keys.setter
    def keys(self, keys: frozenset[str]) -> None:
        self.intended = {replace(state, keys=keys) for state in self.intended}

    def begin(self) -> None:
        """Create the disks and all clusters."""
        for node in self.setup.mount_points:
            self.shell.require(f"mount_own_disk {self.data}/{node}")
        self.create()
        for name in self.setup.neighbours:
            self._neighbours.start(name)

    def first_up(self) -> str:
        """Prepare an unused data directory, and return the command that creates the cluster."""
        setup = self.setup
        options = [
            f"--engine {setup.engine} --election-timeout 1000 --bcrypt-cost 4",
            self._etcd and setup.engine == "etcd" and f"--etcd {self._etcd}",
            setup.has_volume and f"--data {self.data}",
            setup.tls,
        ]
        if setup.engine == "etcd" and setup.has_auth and not self._etcd:
            # A member of etcd 3.5.1 that has joined through a snapshot rejects simple tokens.
            self.shell.require("printf %032d 1 > jwt.key")
            options.append("--auth-token jwt,sign-method=HS256,priv-key=$WORK/jwt.key")
        if self._files and setup.has_volume:
            self._check_files()
            self.shell.require(f"rm {self.data}/notes")
        return f"conclave up {setup.size} -q {' '.join(filter(None, options))}"

    def create(self) -> None:
        """Start a new cluster with one key that is in the backup, and one that is not."""
        setup = self.setup
        self.require(self.first_up())
        # A real etcd gets the same IDs again, so nothing tells its backups from the previous ones.
        life = next(self._lives) if setup.engine == "conclave" else 1
        lines = [
            f"etcdctl put owner/default-{life}/ default && etcdctl put k1 k1",
            setup.ballast_mib and ADD_BALLAST % setup.ballast_mib,
            setup.has_auth and ENABLE_AUTH,
        ]
        self.shell.require(AS_CLIENT % " && ".join(filter(None, lines)))
        self._numbers = count(2)
        self.require(f"conclave snapshot save backup.db{setup.login}")
        self.adopt()
        self.write()

    def adopt(self) -> None:
        """Check the cluster that `first_up` has created, and compare later checks with it."""
        notes = "volume/{,data/}notes" if self.setup.has_volume else "disk/home/notes"
        self.shell.require(f"echo mine | tee {notes}")
        self._files, self._stores = user_files(), {}
        self._commands.clear()
        self.intended = {State((NEW,) * self.setup.size, (), BACKUP_KEYS)}
        self.seen = self._observe()
        self._check_state(self.seen.state)
        self._check_disk()

    def run(self, line: str, comment: str = "") -> Result:
        """Run a line as the user, who omits the cluster's name.

        If the command chooses another cluster, the user repeats it with the name.
        """
        is_guess = bool(self._neighbours) and not (
            NAMES_CLUSTER.search(line) or is_running("default")
        )
        if is_guess and not (line.startswith("conclave ") and self._exists()):
            line, is_guess = self.named(line), False
        result = self._run_and_measure(line, comment)
        saved = {backup.owner for backup in self._backups.check()}
        if is_guess and self._neighbours.check_guess(result, saved):
            return self.run(self.named(line), "again, for the right cluster")
        return result

    def _run_and_measure(self, line: str, comment: str = "") -> Result:
        self._leftovers.has_killed |= line.startswith(("interrupt kill", "conclave kill"))
        result = self.shell.run(line, comment)
        if result.code == 0 and DEFRAGS.search(line) and "--if-free" not in line:
            for violation in unreturned_space(WORK / self.data):
                self.shell.report(f"defrag has succeeded, but {violation}")
        return result

    def named(self, line: str) -> str:
        """The line with the cluster's name, if there are other clusters."""
        needs_name = self._neighbours and re.search(r"(^| )conclave ", line)
        return f"{line} -c default" if needs_name else line

    def _exists(self) -> bool:
        return (WORK / self.data / "cluster.json").exists()

    def require(self, command: str) -> None:
        """Run a command that must succeed at once, and that changes nothing in the model."""
        if self.run(command).code:
            raise Violation(f"a command fails without a fault: {command}")
        self._journal.note_success()

    def back_up(self) -> None:
        """Save a backup directly after a check."""
        self.require(f"conclave snapshot save copy.db{self.setup.login}")
        if (found := self._backups.known["copy.db"].revision) != self.seen.revision:
            self.shell.report(
                f"clients saw revision {self.seen.revision}, but etcdutl reads {found}"
            )

    def forget_lost_stores(self) -> None:
        self._stores = stores_in(WORK / self.data)

    def next_put(self) -> str:
        key = f"k{next(self._numbers)}"
        return f"conclave kv put {key} {key}" + " --user root" * self.setup.has_auth

    def write(self) -> None:
        """Write a key directly after a check. etcdctl needs far less CPU time than `kv put`."""
        key = f"k{next(self._numbers)}"
        put = f"{self.seen.etcdctl} put {key} {key} -w json"
        for pause_s in pauses(self.shell.timeout_s):  # a write may meet an election
            if (result := self.shell.run(put)).code == 0:
                break
            time.sleep(pause_s)
        else:
            raise Violation("the cluster is healthy, but refuses a write")
        response = json.loads(result.output.splitlines()[-1])
        self.seen = replace(self.seen, revision=response["header"]["revision"])
        self._journal.note_success()
        self.intended = {replace(state, keys=state.keys | {key}) for state in self.intended}

    def perform(self, command: str) -> None:
        """Run a command without a fault. It must succeed, at the latest after its hint."""
        self._complete(command, self.run(command))

    def perform_back_to_back(self, commands: list[str], relief: str = "") -> None:
        """As `perform` for each command, but no check delays the next one.

        Args:
            relief: a line that removes an obstacle after a command has failed.
        """
        for command in commands:
            result = self._run_and_measure(self.named(command))
            if result.code and relief:
                self.shell.require(relief)
            self._complete(command, result)

    def _complete(self, command: str, result: Result) -> None:
        if not self.user.complete(command, result):
            self.user.restore_health()
            self.require(command)
        self._journal.note_success()
        self._expect([(command, True)])

    def conclude(self, *attempts: tuple[str, Result]) -> None:
        """Follow the hints of concurrent commands that were allowed to fail."""
        self._expect([(line, self.user.complete(line, result)) for line, result in attempts])

    def _expect(self, commands: list[tuple[str, bool]]) -> None:
        self._commands += [command for command, _ in commands]
        self.intended = outcomes(self.intended, commands, self.setup.engine)

    def check(self) -> None:
        """Follow hints until the cluster is healthy, and check the invariants."""
        self._backups.check()
        if self.intended == {WIPED} and len(self._commands) == 1:
            self._check_files()
            self.create()
        else:
            self._check_survivor()
        self._neighbours.require_unchanged()
        self._commands.clear()
        self.user = User(self.shell, self.run)
        self.has_fault, self.new_settings = False, {}

    def _observe(self) -> Observation:
        """A read may meet an election, or the late effect of a killed command."""
        for pause_s in pauses(self.shell.timeout_s):
            with suppress(Unsettled):
                return observe(self.shell, self.user.restore_health())
            time.sleep(pause_s)
        return observe(self.shell, self.user.restore_health())

    def _check_survivor(self) -> None:
        now = self._observe()
        self.shell.script.append(self.named("conclave wait healthy"))
        self._accept_hints()
        self._check_state(now.state)
        self._check_files()
        if not now.state.keys:  # the wipe has happened, and `up` has created a default cluster
            self.require("conclave down --wipe --yes")
            self.create()
            return
        self._check_settings(now)
        self._check_history(now)
        self._check_disk()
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

    def _check_settings(self, now: Observation) -> None:
        intended = self.seen.settings | self.new_settings
        changed = {
            key: value
            for key, value in now.settings.items()
            if str(value) != str(intended.get(key))
        }
        if changed:
            raise Violation(f"the settings are not the last ones that worked: {changed}")

    def _check_history(self, now: Observation) -> None:
        rebuilds = [command for command in self._commands if command.startswith(REBUILDS)]
        may_go_back = any("--keep-revisions" in each for each in rebuilds)
        if now.revision < self.seen.revision and not may_go_back:
            self.shell.report(f"the revision went back from {self.seen.revision} to {now.revision}")
        for name, _ in self.seen.member_ids.items() - now.member_ids.items():
            if not rebuilds and name not in " ".join(self._commands).split():
                raise Violation(f"{name} was replaced, but no command names it")

    def _check_disk(self) -> None:
        """Check the stores, the events, the temporary files and the journal."""
        before, self._stores = self._stores, stores_in(WORK / self.data)
        violations = [*deleted_stores(before, self._stores), *public_stores(self._stores)]
        if (failures := self._exits.new_failures()) and not self.has_fault:
            violations.append(f"nodes fail without a fault: {', '.join(failures)}")
        violations += self._leftovers.violations()
        for violation in (*violations, *self._journal.violations()):
            self.shell.report(violation)
