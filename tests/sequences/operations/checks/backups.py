"""Checks each backup that a sequence saves, and the file that it replaces."""

import json
import re
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path

from tests.sequences.operations.shell import WORK, Shell, Violation

FILES = ("backup.db", "copy.db", "disk/home/copy.db")
OWNER = re.compile(rb"owner/([\w-]+)/")
"""Each cluster has one such key, so a backup shows whose it is."""


@dataclass(frozen=True)
class Backup:
    content: bytes = field(repr=False)
    owner: str
    revision: int
    """As etcdutl reads it."""


class Backups:
    def __init__(self, shell: Shell, etcd: str) -> None:
        self._shell = shell
        self._etcdutl = Path(etcd).with_name("etcdutl") if etcd else "etcdutl"
        self.known: dict[str, Backup] = {}

    def check(self) -> list[Backup]:
        """Check the files that have changed since the last call, and return them."""
        saved = []
        for name in FILES:
            old, path = self.known.get(name), WORK / name
            content = path.read_bytes() if path.exists() else None
            if old and content is None:
                raise Violation(f"the backup {name} is gone")
            if content is not None and not (old and old.content == content):
                self.known[name] = new = self._read(name, content)
                saved.append(new)
                if old and (old.owner != new.owner or old.revision > new.revision):
                    self._require_beside(path, old, new)
        return saved

    def _read(self, name: str, content: bytes) -> Backup:
        if sha256(content[:-32]).digest() != content[-32:]:
            raise Violation(f"{name} is not a whole snapshot")
        result = self._shell.query(
            f"rm -rf tmp/restored; {{ {self._etcdutl} snapshot restore {name} --data-dir "
            f"tmp/restored && {self._etcdutl} snapshot status {name} -w json; }} 2>tmp/error "
            "|| ! tail -2 tmp/error"
        )
        if result.code:
            raise Violation(f"etcdutl refuses {name}\n{result.output}")
        owner = OWNER.search(content)
        revision = json.loads(result.output.splitlines()[-1])["revision"]
        return Backup(content, owner[1].decode() if owner else "", revision)

    def _require_beside(self, path: Path, old: Backup, new: Backup) -> None:
        if not any(each.read_bytes() == old.content for each in path.parent.glob(f"{path.name}.*")):
            self._shell.report(f"a save has destroyed a backup: {new} has replaced {old}")
