"""Takes the steps of a plan: cause a state, run a verb, check, and heal the cluster by hints."""

import time
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.sequences.operations.members.client import Client
from tests.sequences.operations.members.duties import (
    has_lost_majority,
    must_succeed,
    promised_to_run,
)
from tests.sequences.operations.members.etcd import Etcd
from tests.sequences.operations.members.loopback import Loopback
from tests.sequences.operations.members.machines import Machines
from tests.sequences.operations.members.plan import LOST, UP, Setup, State, Step, Verb, plan_of
from tests.sequences.operations.members.truth import Truth, View, named
from tests.sequences.operations.members.user import MARK, User
from tests.sequences.operations.shell import Result, Shell, Violation
from tests.support.polling import pauses

AUTO_START_S, AUTO_REPLACE_S = 20, 3
"""The documented waits of --auto-repair on a connected cluster."""
AUTO_MARGIN_S = 8
REPEATS_MAX = 2
BEFORE_A_DRILL = (*UP, State.STOPPED, State.DEAD)
"""The other states begin while the drill keeps the member down, so that its undo meets them."""


def follow(
    seed: int,
    shell: Shell,
    program: str,
    machines_of: Callable[[Shell, Setup], Machines] = Loopback,
    has_static_pods: bool = False,
) -> None:
    """`program` is an etcd, with its etcdctl and etcdutl beside it."""
    plan = plan_of(seed, has_static_pods)
    shell.script.append(f"# {plan.setup}")
    shell.require(f"ln -sf {Path(program).parent}/etcd{{,ctl,utl}} venv/bin")
    sequence = Sequence(machines_of(shell, plan.setup))
    sequence.begin(auto_repair=plan.steps[0].verb == Verb.AUTO_REPAIR)
    for step in plan.steps:
        shell.script.append(f"\n# {step.name}")
        sequence.take(step)
        if shell.findings:
            return


class Sequence:
    def __init__(self, machines: Machines) -> None:
        self.shell, self.setup = machines.shell, machines.setup
        self.etcd, self.user = Etcd(machines), User(machines)
        self.etcd.create()
        self.client = Client(machines)
        self.truth = Truth(machines, self.client)

    def begin(self, auto_repair: bool) -> None:
        if not self._serve(self.setup.members, 2 * self.shell.timeout_s):
            raise Violation("etcd itself fails: the new cluster does not serve")
        self.client.begin()
        self.user.connect(auto_repair)
        self._follow_hints()

    def take(self, step: Step) -> None:
        if step.leads:
            self.etcd.move_leader(step.subject)
        healthy = self.truth.settle()
        if step.verb == Verb.RESTORE:
            self.user.save_snapshot()
        if step.verb == Verb.RESTORE or has_lost_majority(step, self.setup):
            self.truth.allow_loss(since=healthy)

        causes = self.etcd.causes(step)
        meanwhile = causes if step.verb == Verb.DRILL and step.state not in BEFORE_A_DRILL else []
        for line in [] if meanwhile or step.dies_late else causes:
            self.shell.require(line)
        before = self.truth.look() if step.verb == Verb.AUTO_REPAIR else self.truth.settle()
        result = self._act(step, meanwhile)
        if meanwhile and not MARK.exists():
            raise Violation(f"a drill on a healthy cluster ends early\n{result.output}")
        if step.dies_late:
            self.truth.straggler = step.subject
            self._await_others(step.subject)
        after = self.truth.settle()
        if not step.dies_late:
            self._check_outcome(step, result, before, after)
        self._check_health(after)
        if not self.shell.findings:
            self._heal(step, after)

    def _heal(self, step: Step, view: View) -> None:
        self.etcd.remove_causes(step, view.running)
        if self.setup.has_wal_dir:
            for n, state in step.states.items():
                if state in LOST and n not in view.running:
                    self.etcd.return_lost_data(n)
        self._follow_hints()
        self.truth.straggler = None
        self.truth.settle()

    def _act(self, step: Step, meanwhile: list[str]) -> Result:
        if step.verb == Verb.DRILL:
            return self.user.drill(step, meanwhile)
        if step.verb != Verb.AUTO_REPAIR:
            command = self.user.command_of(step)
            line = self.etcd.with_death(step.subject, command) if step.dies_late else command
            return self.shell.run(line)
        # Only time shows that the supervisor does nothing.
        wait_s = AUTO_START_S + AUTO_REPLACE_S + AUTO_MARGIN_S
        if must_succeed(step, self.setup):
            wait_s += 3 * self.shell.timeout_s
        self.shell.script.append(f"sleep {wait_s}  # or until all members serve")
        self._serve(self.setup.members, wait_s)
        # The pause lets a present step go on, so the checks wait for its end.
        return self.shell.run("conclave repair --pause -c prod")

    def _await_others(self, dead: int) -> None:
        if not self._serve({*self.setup.members} - {dead}, self.shell.timeout_s):
            raise Violation(f"members stay down because the machine of m{dead} has died")

    def _serve(self, members: Iterable[int], deadline_s: float) -> bool:
        """Whether these members serve within the time."""
        for pause_s in pauses(deadline_s):
            if self.truth.look().readings.keys() >= {*members}:
                return True
            time.sleep(2 * pause_s)
        return False

    def _check_outcome(self, step: Step, result: Result, before: View, after: View) -> None:
        report, subject = self.shell.report, step.subject
        if step.state == State.UNMOUNTED:
            data = self.etcd.machines.data_dir(subject)
            if names := self.shell.query(self.etcd.machines.on(subject, f"ls -A {data}")).output:
                raise Violation(f"the bare mount point of m{subject} has got: {names}")
        if result.code and must_succeed(step, self.setup):
            report(f"a safe command fails: {result.line}")
        if not result.code and (down := {*promised_to_run(step, self.setup)} - after.running):
            report(f"{step.verb} reports no failure, but leaves {named(down)} down")
        excused = {subject} if step.verb == Verb.DRILL and step.state not in UP else set()
        if ended := before.running - after.running - excused:
            report(f"{step.verb} has stopped {named(ended)} for good")
        # The exit codes of these two describe the cluster, and not a refusal.
        if result.code and step.verb not in (Verb.REPAIR, Verb.DRILL):
            self._check_unchanged(step, before, after)

    def _check_unchanged(self, step: Step, before: View, after: View) -> None:
        # `restart all` may have restarted others before it gets to the subject.
        compared = ["files", "peers"] + ([] if step.verb == Verb.RESTART_ALL else ["pid"])
        for n, old in before.members.items():
            for field in compared:
                was, now = getattr(old, field), getattr(after.members[n], field)
                if was != now and not (field == "peers" and None in (was, now)):
                    self.shell.report(
                        f"a command fails, but has changed the {field} of m{n}: {was} -> {now}"
                    )

    def _check_health(self, view: View) -> None:
        if not view.is_whole and (health := self.user.health()).code == 0:
            out = {*view.members} - {*view.readings}
            self.shell.report(f"health overlooks {named(out)}\n{health.output}")

    def _follow_hints(self) -> None:
        """Do what `health` says, until it and the members agree that all is well."""
        followed: Counter[str] = Counter()
        while commands := self._await_hint():
            while commands:
                command = commands.pop(0)
                followed[command] += 1
                if followed[command] > REPEATS_MAX:
                    raise Violation(f"a hint does not help: {command}")
                if (result := self.shell.run(command, "hint")).code:
                    commands = self.user.commands_in(result)
            self.truth.settle()

    def _await_hint(self) -> list[str]:
        """The next commands; none = the cluster is healthy."""
        for pause_s in pauses(self.shell.timeout_s):
            view, health = self.truth.settle(), self.user.health()
            if health.code == 0 and view.is_whole:
                return []
            if health.code and (commands := self.user.commands_in(health)):
                return commands
            # If no member responds, only `repair` looks at the machines.
            if all(member.peers is None for member in view.members.values()):
                return ["conclave repair --yes -c prod"]
            time.sleep(max(pause_s, 0.5))
        raise Violation(f"the cluster stays unhealthy, and no hint repairs it\n{health.output}")
