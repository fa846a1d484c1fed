"""Compares each backup with the acknowledged writes."""

import gzip
from hashlib import sha256

from tests.sequences.operations.connected.history import Content, History, difference
from tests.sequences.operations.connected.snapshot import content_of
from tests.sequences.operations.shell import WORK, Shell, Violation

DIRECTORY = "backups"


class Backups:
    def __init__(self, shell: Shell, history: History) -> None:
        self._shell, self._history = shell, history
        self._scheduled: dict[str, Content] = {}

    def read(self, name: str) -> Content:
        data = (WORK / name).read_bytes()
        snapshot = gzip.decompress(data) if name.endswith(".gz") else data
        if sha256(snapshot[:-32]).digest() != snapshot[-32:]:
            raise Violation(f"{name} is not a whole snapshot")
        content = content_of(snapshot)
        if error := self._history.error_in(content):
            self._shell.report(f"a backup is wrong: {error}")
        return content

    def has_all_writes(self) -> bool:
        """Check the new scheduled backups. A sequence saves fewer than the schedule keeps."""
        names = {f"{DIRECTORY}/{path.name}" for path in (WORK / DIRECTORY).glob("[!.]*.db.gz")}
        for name in self._scheduled.keys() - names:
            raise Violation(f"the backup {name} is gone")
        for name in sorted(names - self._scheduled.keys()):
            self._scheduled[name] = self.read(name)
        return self._history.now in self._scheduled.values()

    def restore_newest(self) -> None:
        """Start an etcd from it, which also checks the reader of the other backups."""
        for name, content in [*self._scheduled.items()][-1:]:
            result = self._shell.run(f"read_backup {name}")
            if result.code:
                raise Violation(f"etcd cannot start from the backup {name}")
            if error := difference(Content.parse(result.output), content):
                self._shell.report(f"etcd finds other data in the backup {name}: {error}")
