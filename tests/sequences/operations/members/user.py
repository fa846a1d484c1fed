"""The user of conclave, who runs a verb and follows hints. All commands are documented ones."""

import json
import re

from tests.sequences.operations.hints import READ_ONLY, hint_in, leading_commands_of
from tests.sequences.operations.members.machines import Machines, written
from tests.sequences.operations.members.plan import State, Step, Verb
from tests.sequences.operations.shell import WORK, Result

ASKS = re.compile(r"conclave (start|replace|repair)\b(?!.*--(yes|pause|resume))")
DONE = re.compile(r"^mount [^,;]+, then ")
"""The administrators have done that before the user follows a hint."""
MARK = WORK / "has-caused"
"""A drill creates this file when it has put its member into the state."""
DRILL_HEAD = (
    "schema: conclave/drill.v1",
    "workload: {rate: 20/s, linearizable: 5/s, serializable: 5/s}",
    "steady: {for: 500ms, operations_min: 1/s}",
    "steps:",
)


class User:
    def __init__(self, machines: Machines) -> None:
        self.machines, self.shell = machines, machines.shell

    def connect(self, auto_repair: bool) -> None:
        machines, setup = self.machines, self.machines.setup
        lines = ["members:"]
        for n in setup.members:
            entry = {"endpoint": machines.client_url(n), "data_dir": machines.data_dir(n)}
            lines.append(f"  m{n}: {json.dumps(entry | machines.entry(n))}")
        lines += [f"tls: {json.dumps(machines.tls)}"] if machines.tls else []
        self.shell.require(written("target.yaml", *lines))
        connect = "conclave connect prod --target target.yaml --allow-maintenance"
        self.shell.require(f"{connect} --auto-repair" if auto_repair else connect)
        if setup.is_rehearsed:
            self.shell.run("conclave replace all -c prod --dry-run")

    def save_snapshot(self) -> None:
        self.shell.require("rm -f backup.db && conclave snapshot save backup.db -c prod")

    @staticmethod
    def command_of(step: Step) -> str:
        """For a verb that is one command on the connection."""
        name = f"m{step.subject}"
        commands = {
            Verb.START: f"start {name} --yes",
            Verb.RESTART: f"restart {name} --rolling",
            Verb.RESTART_ALL: "restart all --rolling",
            Verb.REPLACE: f"replace {name} --yes",
            Verb.REPAIR: "repair --yes",
            Verb.RECOVER: "recover --yes",
            Verb.RESTORE: "snapshot restore backup.db --yes",
            Verb.DEFRAG: f"defrag {name if step.variant % 2 else 'all'}",
            Verb.TRANSFER: f"transfer {name}",
        }
        return f"conclave {commands[step.verb]} -c prod"

    def drill(self, step: Step, meanwhile: list[str]) -> Result:
        """End the subject in a drill. The lines run before the drill undoes that."""
        # A service manager would start a killed member while its state changes.
        kills = step.variant % 2 and step.state != State.STOPPED and not meanwhile
        steps = [f"- {'kill' if kills else 'stop'}: m{step.subject}"]
        if meanwhile:
            self.shell.require(written("meanwhile.sh", "set -e", *meanwhile, f"touch {MARK}"))
            steps.append(f"- exec: bash {WORK}/meanwhile.sh")
        # Without these steps, the end of the drill undoes the fault.
        steps += ["- start", "- wait: converged"] if step.variant < 2 or not meanwhile else []
        self.shell.require(f"rm -f {MARK}; {written('drill.yaml', *DRILL_HEAD, *steps)}")
        return self.shell.run("conclave drill run drill.yaml --target target.yaml --yes")

    def health(self) -> Result:
        return self.shell.query("conclave health -c prod")

    @staticmethod
    def commands_in(result: Result) -> list[str]:
        """The commands of the first hint that does more than look."""
        for hint in filter(None, map(hint_in, result.output.splitlines())):
            commands = leading_commands_of(DONE.sub("", hint), result.line)
            if commands := [each for each in commands if not READ_ONLY.match(each)]:
                return [f"{each} --yes" if ASKS.match(each) else each for each in commands]
        return []
