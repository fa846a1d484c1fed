"""What read-only commands show on a member's machine, and the reasons not to act there. Pure."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Final

from conclave.cluster.engine.machines.scripts import SETTINGS
from conclave.cluster.engine.stores.etcd_log import ids_in
from conclave.cluster.process.attendant import NO_ANSWER

VALUE: Final = r"""[=: ]+["']?"""
FORCED: Final = re.compile(rf"force[-_]new[-_]cluster(?!{VALUE}(false|0)\b)", re.IGNORECASE)
WAL_DIR: Final = re.compile(rf"wal[-_]dir{VALUE}/", re.IGNORECASE)
PATH: Final = r"""/[^\s"',;:\]]+"""
DATA_DIR: Final = re.compile(rf"data[-_]dir{VALUE}({PATH})", re.IGNORECASE)
USER: Final = re.compile(r"^User=(\S+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Probe:
    """One member's machine at one moment. If it is not reachable, nothing else is known."""

    error: str = ""
    """Why the commands do not run there, or cannot use the data directory."""
    is_running: bool = False
    """The `check` command finds a process."""
    pid: int = 0
    """0 = unknown."""
    has_store: bool = False
    """The data directory has a WAL, and the database if the WAL needs one. Neither is verified."""
    has_database: bool = False
    cluster_id: int = 0
    member_id: int = 0
    """The IDs in that WAL; 0 = there is none, or it is corrupt."""
    new_member_id: int = 0
    """The ID in a new store that waits beside it; 0 = there is none."""
    holds_deleted: bool = False
    """The database is missing, and a process still has a deleted one open."""
    free_bytes: int = 0
    store_bytes: int = 0
    settings: str = field(default="", repr=False)
    """The configuration that a preset can read. It may have secrets."""

    @property
    def is_reachable(self) -> bool:
        return not self.error

    @property
    def user(self) -> str:
        """The account of a systemd unit; "" = unknown."""
        return found[1] if (found := USER.search(self.settings)) else ""

    def objection(self, data_dir: str) -> str:
        """Why etcd would not use a new store in the data directory; "" = none is known."""
        if FORCED.search(self.settings):
            return "its configuration has --force-new-cluster, so it would leave the cluster"
        if WAL_DIR.search(self.settings):
            return "its configuration has --wal-dir, which is not supported"
        named = DATA_DIR.findall(self.settings)
        if named and not self.member_id and not self._leads_to(data_dir, named):
            return f"its configuration has the data directory {named[-1]}, not {data_dir}"
        return ""

    def _leads_to(self, data_dir: str, named: list[str]) -> bool:
        """A container may have the directory, or one above it, mounted at another path."""
        own, paths = PurePosixPath(data_dir), re.findall(PATH, self.settings)
        inner = [own.relative_to(each).parts for each in paths if own.is_relative_to(each)]
        return any(
            not parts or PurePosixPath(each).parts[-len(parts) :] == parts
            for each in named
            for parts in inner
        )


def parse(output: str, data_dir: str) -> Probe:
    """Read the output of `scripts.probe`. A login may add lines of its own."""
    head, _, settings = output.partition(SETTINGS)
    lines = {words[0]: words[1:] for words in map(str.split, head.splitlines()) if words}

    def number(key: str, place: int = 0) -> int:
        word = "".join(lines.get(key, [])[place : place + 1])
        return int(word) if word.isdecimal() else 0

    def ids(store: str) -> tuple[int, int]:
        return ids_in(bytes.fromhex("".join(lines.get(store, ()))))

    if "process" not in lines or number("process") == NO_ANSWER:
        return Probe(error="its 'check' command cannot find out whether it runs")
    if "lacks" in lines:
        return Probe(error=f"its machine lacks the program {lines['lacks'][0]}")
    if "denied" in lines:
        return Probe(error=f"its commands may not read and write {data_dir}; try 'sudo: true'")
    cluster_id, member_id = ids("member")
    return Probe(
        is_running=not number("process"),
        pid=number("process", 1),
        has_store=bool(member_id) and ("database" in lines or "snapshot" not in lines),
        has_database="database" in lines,
        cluster_id=cluster_id,
        member_id=member_id,
        new_member_id=ids("member.new")[1],
        holds_deleted="deleted" in lines,
        free_bytes=1024 * number("free"),
        store_bytes=1024 * number("used"),
        settings=settings,
    )
