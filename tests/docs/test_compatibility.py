"""docs/compatibility.md names every method and every flag of etcd, and promises no more than is.

`pytest tests/docs --rewrite` updates its two tables; read the difference.
"""

from __future__ import annotations

import random
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from conclave.node.api.service import SERVICES, Services
from conclave.node.flags.flag import Use
from conclave.node.flags.flag_table import FLAGS
from conclave.node.proto.pool import POOL
from tests.support.api_member import ApiMember

PAGE = Path(__file__).parents[2] / "docs" / "compatibility.md"

REMARKS = {
    "Auth/RoleGrantPermission": "granting the same key range again replaces the permission; etcd "
    "may add a second one",
    "KV/Range": "ties in the sort target are ordered by key",
    "KV/RangeStream": "as in etcd 3.7",
    "Lease/LeaseTimeToLive": "keys are sorted; etcd returns them in no particular order",
    "Lease/LeaseLeases": "sorted by ID; etcd sorts by remaining TTL",
    "Maintenance/Status": "allowed for any user, as in etcd 3.6.12 and later; 3.6.11 requires root",
    "Maintenance/Defragment": "the member keeps serving requests",
    "Maintenance/Hash": "differs from etcd's hash; equal states have equal hashes",
    "Maintenance/HashKV": "differs from etcd's hash; equal for the same compact revision",
    "Maintenance/Snapshot": "uses etcd's file format; up to eight concurrent snapshots per member",
    "Maintenance/Downgrade": "changes the cluster and storage version (see below), but there is no "
    "older release to downgrade to",
    "Watch/Watch": "the ID of a watch canceled by compaction can be reused (see below); a "
    "`--from-key` watch requires permission for the whole range, as in etcd 3.6.12"
    " and later",
}
"""What is to be known of a method besides whether it is served."""
WORDS = {
    Use.SERVED: "supported",
    Use.IDLE: "no effect",
    Use.GONE: "no effect",
    Use.REFUSED: "rejected",
}


def methods() -> Iterator[str]:
    """Service/Method of everything that etcd's client port has, in order."""
    for service in sorted(SERVICES):
        yield from (f"/{service}/{name}" for name in _methods_of(service))


def _methods_of(service: str) -> Iterator[str]:
    yield from (method.name for method in POOL.FindServiceByName(service).methods)


def short(path: str) -> str:
    """Without the package, where the name alone says enough."""
    return path.removeprefix("/").removeprefix("etcdserverpb.")


def served_paths() -> frozenset[str]:
    """What this product answers."""
    services = Services(ApiMember(), random.Random(1))
    return frozenset(services.unary) | frozenset(services.streams)


def method_rows() -> list[str]:
    """The table of methods."""
    served = served_paths()
    return _rows(
        (
            short(path),
            "supported" if path in served else "not supported",
            REMARKS.get(short(path), ""),
        )
        for path in methods()
    )


def flag_rows() -> list[str]:
    """The table of flags."""
    return _rows(
        (f"--{name}", WORDS[flag.use], "" if flag.use is Use.SERVED else flag.help)
        for name, flag in FLAGS.items()
    )


def _rows(entries: Iterable[tuple[str, str, str]]) -> list[str]:
    """One row for all names that have the same status and note."""
    names = defaultdict(list)
    for name, status, note in entries:
        names[status, note].append(f"`{name}`")
    return [
        f"| {', '.join(each)} | {status} | {note} |".replace("|  |", "| |")
        for (status, note), each in names.items()
    ]


def table(page: str, name: str) -> dict[str, str]:
    """The status of each name in one of the page's tables."""
    return {
        each: cells[2].strip()
        for cells in (line.split("|") for line in _span(page, name).splitlines())
        for each in re.findall("`(.+?)`", cells[1])
    }


def _span(page: str, name: str) -> str:
    found = re.search(rf"<!-- {name} -->\n(.*?)<!-- end -->", page, re.DOTALL)
    assert found is not None, f"no table of {name}"
    return found.group(1)


@pytest.fixture
def page(rewrite: bool) -> str:
    """The page, with updated tables if `rewrite` is set."""
    text = PAGE.read_text()
    if rewrite:
        for name, rows in (("methods", method_rows()), ("flags", flag_rows())):
            before = _span(text, name)
            head = "".join(line for line in before.splitlines(True) if "`" not in line)
            text = text.replace(before, head + "\n".join(rows) + "\n")
        PAGE.write_text(text)
    return text


def test_every_method_has_a_row_and_no_other(page: str) -> None:
    assert set(table(page, "methods")) == {short(path) for path in methods()}


def test_what_is_called_served_is(page: str) -> None:
    served = {name for name, state in table(page, "methods").items() if state == "supported"}

    assert served
    assert served <= {short(path) for path in served_paths()}


def test_every_flag_has_a_row_and_no_other(page: str) -> None:
    assert set(table(page, "flags")) == {f"--{name}" for name in FLAGS}
