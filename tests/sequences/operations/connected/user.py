"""The user of the connection `prod`, who has only conclave's documented commands."""

import re

from tests.sequences.operations.connected.backups import DIRECTORY, Backups
from tests.sequences.operations.connected.etcd import USER, Etcd, listed
from tests.sequences.operations.connected.history import Content, difference, document_in
from tests.sequences.operations.connected.verdicts import (
    accused_in,
    named_in,
    names,
    says_that_members_differ,
)
from tests.sequences.operations.hints import HINT, leading_commands_of
from tests.sequences.operations.shell import Result, Violation

BACKUP_KEEP = 200
LOGINS = {
    "none": "",
    "password": f" --user {USER}",
    "jwt": f" --user {USER} --password-file password",
    "certificate": f" --cacert pki/ca.crt --cert pki/{USER}.crt --key pki/{USER}.key",
}
UNHEALTHY = (5, 6)
"""The exit codes of a command that works, and reports a problem."""
FORGETS = re.compile(r"conclave (rm|down .*--wipe)\b")
ENDLESS = re.compile(r"conclave (top|dashboard|wait)\b| (-f|--follow)\b")


class User:
    def __init__(self, etcd: Etcd, backups: Backups) -> None:
        self.etcd, self.shell, self._backups = etcd, etcd.shell, backups
        self.is_hasty = False
        """Whether the supervisor may not have noticed the last event, so that a command may fail.
        A wrong result is never allowed."""
        self.obeyed: set[str] = set()
        """The commands from the hints of this step."""

    def options(self, members: list[int]) -> str:
        return f"--endpoints $(endpoints {listed(members)}){LOGINS[self.etcd.setup.login]}"

    def begin(self) -> None:
        setup, members = self.etcd.setup, self.etcd.members
        options = self.options(members if setup.knows_all_endpoints else members[:1])
        schedule = f"--backup-every {setup.backup_every_s}s --backup-keep {BACKUP_KEEP}"
        self.shell.require("echo secret > password")
        self.shell.require(
            f"conclave connect prod {options} --allow-maintenance {schedule} "
            f"--backup-to {DIRECTORY}"
        )
        if setup.is_attached:
            self.down_and_up()

    def run(self, line: str, must_work: bool) -> Result:
        """Run a command, and after a failure its hints and the command again."""
        result = self.shell.run(line)
        if result.code and self.obey(result.output, line) and must_work and not self.is_hasty:
            result = self.shell.run(line, "again")
        if result.code and must_work and not self.is_hasty:
            self.shell.report(f"a command fails without a reason: {line}")
        return result

    def obey(self, output: str, failed: str) -> bool:
        """Run the commands in all hints, each once in a step. Returns whether there was any."""
        commands = [
            command
            for hint in HINT.findall(output)
            for command in leading_commands_of(hint, failed)
            if command not in self.obeyed and not ENDLESS.search(command)
        ]
        for command in dict.fromkeys(commands):
            if FORGETS.match(command):
                raise Violation(f"a hint deletes the schedule and the incidents: {command}")
            self.obeyed.add(command)
            is_slow = command.startswith("conclave diagnose") and "--since" not in command
            result = self.shell.run(command + " --for 1s" * is_slow, "hint")
            is_refused = result.code in (2, 3) or not (result.code or result.output)
            if is_refused or (result.code not in (0, *UNHEALTHY) and self.etcd.is_healthy):
                self.shell.report(f"a hint does not work: {command}")
        return bool(commands)

    def check_accusations(self, document: dict, source: str) -> None:
        for member in accused_in(document) - names(self.etcd.suspects):
            self.shell.report(f"{source} accuses the healthy member {member}\n{document}"[:900])
        if says_that_members_differ(document) and not self.etcd.suspects:
            self.shell.report(f"{source} accuses a healthy cluster\n{document}"[:900])

    def down(self) -> None:
        self.shell.require("conclave down -c prod")

    def up(self) -> None:
        """`up` connects even if no member responds."""
        if self.etcd.setup.is_attached:
            self.shell.require("start_unit prod")
        elif self.shell.run("conclave up -c prod").code not in (0, *UNHEALTHY):
            self.obey(self.shell.query("conclave up -c prod").output, "conclave up -c prod")
            self.shell.report("up does not connect again")

    def down_and_up(self) -> None:
        if not self.etcd.accepts_password:  # `up` would refuse, and name the cause
            return
        self.down()
        self.up()

    def connect_again(self) -> None:
        self.run("conclave connect prod", self.etcd.is_healthy)

    def connect_with_endpoints(self, place: int | None) -> None:
        etcd = self.etcd
        members = etcd.voters if place is None or not etcd.sound else [etcd.voter(place)]
        line = f"conclave connect prod {self.options(members)} --allow-maintenance"
        self.run(line, etcd.is_healthy)

    def save_snapshot(self) -> None:
        if self.run("conclave snapshot save mine.db -c prod", self.etcd.is_usable).code == 0:
            self._require_current(self._backups.read("mine.db"), "snapshot save")

    def get(self, consistency: str = "l") -> None:
        line = f"conclave kv get '' --from-key --consistency {consistency} -w json -c prod"
        if (result := self.run(line, self.etcd.is_usable)).code:
            return
        content = Content.parse(result.output)
        if consistency == "l":
            self._require_current(content, "kv get")
        elif error := self.etcd.history.error_in(content):
            self.shell.report(f"kv get gives wrong data: {error}")

    def _require_current(self, content: Content, command: str) -> None:
        if error := difference(content, self.etcd.history.now):
            self.shell.report(f"{command} gives wrong data: {error}")

    def put(self) -> None:
        etcd, value = self.etcd, self.etcd.new_value()
        if not etcd.has_quorum:  # the write could commit at any later time
            return
        result = self.run(f"conclave kv put mine {value} -c prod", etcd.is_healthy)
        if result.code == 0 and etcd.read().keys.get("mine") != value:
            self.shell.report("kv put has succeeded, but the majority lacks the write")
        etcd.write("mine", value)

    def maintain(self, command: str) -> None:
        self.run(f"conclave {command} -c prod", self.etcd.is_healthy)
        self.etcd.wait_serving()

    def check_from_cron(self) -> None:
        etcd = self.etcd
        result = self.shell.run(f"conclave health {self.options(etcd.voters)} --json")
        self.check_accusations(document_in(result.output), "health --endpoints")
        if result.code == 0 and etcd.stopped:
            self.shell.report("health --endpoints misses a stopped member")

    def diagnose(self) -> None:
        etcd = self.etcd
        result = self.shell.query("conclave diagnose --for 1s -c prod --json")
        self.shell.script.append(result.line)
        document = document_in(result.output)
        document.pop("samples", None)
        self.check_accusations(document, "diagnose")
        if etcd.is_usable and not self.is_hasty:
            missed = names(etcd.different) - accused_in(document)
            for member in missed | (names(etcd.stopped) - named_in(document)):
                self.shell.report(f"diagnose does not name {member}\n{document}"[:900])
        hints = [f"try: {cause['next']}" for cause in document.get("causes", ())]
        self.obey("\n".join(hints), result.line)
