"""Restores each backup with etcdutl, and compares it with the acknowledged writes."""

from tests.operations.connected.history import Content, History
from tests.operations.shell import WORK, Shell, Violation

DIRECTORY = "backups"


class Backups:
    def __init__(self, shell: Shell, history: History) -> None:
        self._shell, self._history = shell, history
        self._scheduled: dict[str, Content] = {}

    def read(self, name: str) -> Content:
        result = self._shell.query(f"read_backup {name}")
        if result.code:
            raise Violation(f"etcd cannot start from the backup {name}\n{result.output}")
        content = Content.parse(result.output)
        if error := self._history.error_in(content):
            self._shell.report(f"a backup is wrong: {error}")
        return content

    def check_scheduled(self) -> None:
        """Read the new files. A sequence saves fewer than the schedule keeps."""
        names = {f"{DIRECTORY}/{path.name}" for path in (WORK / DIRECTORY).glob("[!.]*.db.gz")}
        for name in self._scheduled.keys() - names:
            raise Violation(f"the backup {name} is gone")
        for name in sorted(names - self._scheduled.keys()):
            self._scheduled[name] = self.read(name)

    def has_all_writes(self) -> bool:
        self.check_scheduled()
        return self._history.now in self._scheduled.values()
