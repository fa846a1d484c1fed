"""Reads from a real etcd's log whether its store has made it crash. Its exit code does not tell."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

CRASH_LINES: Final = 600
"""After a fault in a memory map, etcd prints the stacks of all goroutines."""
AT_WORK: Final = re.compile(r'"level":"(?:debug|info|warn|error)"')
"""A crash before such a line is that of an earlier process."""
CRASH: Final = re.compile(r'"level":"(?:fatal|panic)"|\bpanic: |\bfatal error: ')
LINES_MAX: Final = 16
"""The message, and the top of its stack. Other goroutines follow, and may be in any code."""
OF_THE_MACHINE: Final = re.compile(
    r"no space left|disk quota|permission denied|operation not permitted|read-only file system"
    r"|too many open files|cannot allocate memory|out of memory|input/output error|file too large"
    r"|already in use|already locked|timeout"
)
"""A new store would meet these too."""
OF_THE_STORE: Final = re.compile(
    r"go\.etcd\.io/bbolt|\bwal(?:pb)?: |\bsnap: |invalid database|checksum error|version mismatch"
    r"|file size too small|failed to (?:open|read) WAL|failed to recover v3 backend"
    r"|Was the raft log corrupted|has already been bootstrapped|cannot use none as id"
    r'|"discovery failed","error":"proto:'  # a record of the WAL is garbled
    r"|database file .* missing|(?s:nil pointer dereference.*etcdserver\.bootstrap\()"
)
"""Source: etcd's etcdserver/bootstrap.go and storage/, bbolt's errors, and raft's log.go."""
REASON: Final = re.compile(r'"error":"([^"]+)"|"msg":"([^"]+)"(?!.*"error":)|\bpanic: (.+)')


def store_fault(log: Sequence[str]) -> str:
    """What the last process has reported about its store; "" = it has not crashed because of it."""
    begin = max((at for at, line in enumerate(log) if AT_WORK.search(line)), default=0)
    first = next((at for at in range(begin, len(log)) if CRASH.search(log[at])), None)
    if first is None:
        return ""
    crash = "\n".join(log[first : first + LINES_MAX])
    if OF_THE_MACHINE.search(log[first]) or not OF_THE_STORE.search(crash):
        return ""
    reason = REASON.search(log[first])
    return next(filter(None, reason.groups()))[:200] if reason else "its database is damaged"
