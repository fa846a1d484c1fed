"""The external etcd, as its administrators create, break and fix it. They never use conclave."""

import time

from tests.sequences.operations.members.client import FIRST_KEY
from tests.sequences.operations.members.machines import Machines, Settings
from tests.sequences.operations.members.plan import FORCED, LOST, UP, State, Step
from tests.sequences.operations.shell import Violation
from tests.support.polling import pauses

LOST_DATA = "/var/lib/lost"
"""A copy of a store that a step destroys."""


def together(lines: list[str]) -> str:
    """A line that runs lines at the same time, and fails if one of them does."""
    if len(lines) == 1:
        return lines[0]
    jobs = "".join(f"{{ {line}; }} & p+=($!); " for line in lines)
    return f'(p=(); {jobs}for each in "${{p[@]}}"; do wait $each || exit; done)'


class Etcd:
    def __init__(self, machines: Machines) -> None:
        self.machines, self.shell, self.setup = machines, machines.shell, machines.setup

    def create(self) -> None:
        machines, setup = self.machines, self.setup
        machines.create()
        for n in setup.members:
            self.shell.require(machines.install(n, self._settings(n)))
        if setup.forced_at_birth:
            self.shell.require(machines.force(setup.forced_at_birth))
        if setup.is_restored:
            self._restore()
        if setup.is_grown and not setup.is_restored:
            self._grow()
        else:
            self.shell.require(together([machines.start(n) for n in setup.members]))
        if not setup.is_restored:
            self._insist([1], f"put {FIRST_KEY} v")

    def move_leader(self, n: int) -> None:
        identifier = self._insist([n], "endpoint status -w fields")
        member_id = next(line for line in identifier.splitlines() if "MemberID" in line).split()[-1]
        self._insist([*self.setup.members], f"move-leader {int(member_id):x}")

    def causes(self, step: Step) -> list[str]:
        """The lines that put the members into their states."""
        machines, states = self.machines, step.states
        ends = [
            machines.power_off(n) if state == State.DEAD else machines.stop(n)
            for n, state in states.items()
            if state not in UP
        ]
        damages = [self._damage(n, state, step.variant) for n, state in states.items()]
        return [*([together(ends)] if ends else []), *filter(None, damages)]

    def with_death(self, n: int, command: str) -> str:
        """A line in which a machine dies when the command has stopped its member, or has ended."""
        runs = self.machines.on(n, self._runs(n))
        death = f"while [ ! -e ended ] && {runs}; do sleep 0.05; done; {self.machines.power_off(n)}"
        return f"({death}) & {command}; code=$?; touch ended; wait; rm ended; (exit $code)"

    def remove_causes(self, step: Step, running: set[int]) -> None:
        """Undo what only an administrator can undo. Lost data stays lost."""
        machines = self.machines
        for n, state in step.states.items():
            if n == self.setup.forced_at_birth and n in running:
                # The process has the flag too.
                for line in (machines.stop(n), machines.unforce(n), machines.start(n)):
                    self.shell.require(line)
                self._await_process(n)
            elif state in FORCED:
                self.shell.require(machines.unforce(n))
            elif state == State.UNMOUNTED:
                self.shell.require(machines.mount(n))
            elif state == State.DEAD:
                self.shell.require(machines.boot(n))
                self._await_process(n)

    def return_lost_data(self, n: int) -> None:
        """Put a store back, for a member to which conclave may refuse a new one."""
        data, wal = self.machines.data_dir(n), self.machines.wal_dir(n)
        lost = self.machines.path(n, LOST_DATA)
        # Each directory appears at once, because a service manager may start the member.
        lines = [f"rm -rf {data}/member {wal}"]
        for name, path in (("member", f"{data}/member"), ("wal", wal)):
            lines.append(f"mv {lost}/{name} {path}.back && mv {path}.back {path}")
        self.shell.require(self.machines.on(n, " && ".join(lines)))

    def _runs(self, n: int) -> str:
        return f"[ 0$({self.machines.print_pid(n)}) -gt 0 ]"

    def _await_process(self, n: int) -> None:
        """Until a service manager has started the member. It may exit again at once."""
        waits = f"for _ in $(seq 50); do {self._runs(n)} && break; sleep 0.3; done"
        self.shell.require(self.machines.on(n, waits))

    def _damage(self, n: int, state: State, variant: int) -> str | None:
        machines = self.machines
        data, wal = machines.data_dir(n), machines.wal_dir(n)
        if state in FORCED and n != self.setup.forced_at_birth:
            return machines.force(n)
        if state == State.UNMOUNTED:
            return machines.on(n, f"umount {data}")
        if state not in LOST:
            return None
        paths = {
            State.EMPTY: f"{wal} {data}/member",
            State.WITHOUT_SNAP: f"{data}/member/snap",
            State.WITHOUT_WAL: f"{wal}/*" if variant % 2 else wal,
        }
        line = f"rm -r {paths[state]}"
        if self.setup.has_wal_dir:
            lost = machines.path(n, LOST_DATA)
            line = f"rm -rf {lost} && mkdir {lost} && cp -a {data}/member {wal} {lost} && {line}"
        return machines.on(n, line)

    def _peers(self, last: int) -> str:
        return ",".join(f"m{n}={self.machines.peer_url(n)}" for n in range(1, last + 1))

    def _settings(self, n: int) -> Settings:
        machines, setup = self.machines, self.setup
        settings: Settings = {
            "name": f"m{n}",
            "data-dir": machines.data_dir(n),
            "listen-client-urls": machines.client_url(n),
            "advertise-client-urls": machines.client_url(n),
            "listen-peer-urls": machines.peer_url(n),
            "initial-advertise-peer-urls": machines.peer_url(n),
            "initial-cluster": self._peers(n if setup.is_grown else setup.size),
            "initial-cluster-state": "existing" if setup.is_grown and n > 1 else "new",
            "strict-reconfig-check": setup.is_strict,
        }
        return settings | ({"wal-dir": machines.wal_dir(n)} if setup.has_wal_dir else {})

    def _grow(self) -> None:
        for n in self.setup.members:
            if n > 1:
                addition = f"member add m{n} --peer-urls {self.machines.peer_url(n)}"
                self._insist([n - 1], addition, done="already exists")
                # A member refuses to join if the peer that it asks has not applied the change.
                for peer in range(1, n) if n > 2 else ():
                    self._insist([peer], "get ready")
            self.shell.require(self.machines.start(n))
            self._insist([n], "get ready")

    def _restore(self) -> None:
        """Give each member a store from the snapshot of another etcd, which has the first key."""
        machines, shell = self.machines, self.shell
        shell.require(
            f"(SCHEME=http; start_member 0 --heartbeat-interval 10 --election-timeout 50; "
            f"until grep -qs 'serving client traffic' m0.log; do sleep 0.05; done; "
            f"ctl 0 put {FIRST_KEY} v && ctl 0 snapshot save first.db; stop_member KILL 0)"
        )
        for n in self.setup.members:
            data, wal = machines.data_dir(n), machines.wal_dir(n)
            lines = [
                f"cd {data}",
                "cat > first.db",
                f"etcdutl snapshot restore first.db --name m{n} --data-dir new"
                f" --initial-cluster {self._peers(self.setup.size)} --initial-cluster-token old"
                f" --initial-advertise-peer-urls {machines.peer_url(n)}",
                "chown -R --reference . new",
                "mv new/member .",
                "rm -r new first.db",
                *([f"mv member/wal {wal}"] if self.setup.has_wal_dir else []),
            ]
            shell.require(f"{machines.on(n, ' && '.join(lines))} < first.db")

    def _insist(self, members: list[int], arguments: str, done: str | None = None) -> str:
        """Repeat etcdctl through elections. The error `done` says that an attempt has worked."""
        endpoints = ",".join(map(self.machines.client_url, members))
        tls = "".join(f" --{key} {path}" for key, path in (self.machines.tls or {}).items())
        line = f"etcdctl --endpoints {endpoints}{tls} --command-timeout 1s {arguments}"
        self.shell.script.append(f"until {line}; do sleep 1; done")
        for pause_s in pauses(2 * self.shell.timeout_s):
            result = self.shell.query(line)
            if result.code == 0 or (done and done in result.output):
                return result.output
            time.sleep(pause_s)
        raise Violation(f"etcd itself fails: {line}\n{result.output[-500:]}")
