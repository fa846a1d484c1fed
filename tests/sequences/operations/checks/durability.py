"""Checks the order of syncs and renames in the journal that `sandbox/journal.py` writes.

Whatever is renamed to the place of a store, an intent, `cluster.json` or a backup was synced
before. Its directory is synced before the next command reports success. The journal lacks the syncs
of LevelDB and etcdutl, so conclave has to sync a new store itself.
"""

import re
from ast import literal_eval
from collections.abc import Iterator

from tests.sequences.operations.shell import WORK

JOURNAL = WORK / "tmp/journal"
SUCCESS = [0, "success"]
DATA = r"(volume/data|disk/home/conclave/\w+)"
IN_DATA = r"n\d+/db(\.mark)?|cluster\.json|saved/\.operation(/intent\.json)?|saved/\.\w+\.json"
PLACE = re.compile(rf"{WORK}/({DATA}/({IN_DATA})|(disk/home/)?\w+\.db(\.[\w.-]+)?)")


class Journal:
    def __init__(self) -> None:
        self._records: list[list] = []
        self._offset = 0
        JOURNAL.touch()

    def note_success(self) -> None:
        with JOURNAL.open("a") as file:
            file.write(f"{SUCCESS}\n")

    def violations(self) -> Iterator[str]:
        content = JOURNAL.read_bytes()[self._offset :].rpartition(b"\n")[0]
        self._offset += len(content)
        self._records += [literal_eval(line) for line in content.decode().splitlines() if line]
        return violations_in(self._records)


def violations_in(records: list[list]) -> Iterator[str]:
    synced = set()
    for index, (pid, kind, *details) in enumerate(records):
        if kind == "sync":
            synced.add(details[0])
        elif kind == "rename" and PLACE.fullmatch(details[0]):
            target, directory, content = details
            for path, version in content.items():
                if version not in synced and version[2] > 0:
                    yield f"{target}{path} was not synced before its rename"
                    break
            if is_sync_late(pid, directory, records[index + 1 :]):
                yield f"a command succeeds before the directory of {target} is synced"


def is_sync_late(pid: int, directory: tuple, later: list[list]) -> bool:
    """A process that has done nothing since its rename may be at work in the background."""
    has_gone_on = has_succeeded = False
    for record in later:
        if record[1] == "sync" and record[2][:2] == directory[:2]:
            return has_gone_on and has_succeeded
        has_gone_on |= record[0] == pid
        has_succeeded |= record == SUCCESS
    return has_succeeded
