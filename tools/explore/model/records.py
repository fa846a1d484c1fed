"""Sorts the records of a trace: writes, and routine traffic that comes with time. Pure."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from typing import Final, TypeVar

from conclave.cluster.model.trace import (
    CONNECT,
    DISCONNECT,
    DROPPED,
    END,
    EVENT,
    FORBIDDEN,
    HTTP,
    KEEP_ALIVE,
    KUBERNETES,
    KUBERNETES_WRITES,
    LACKS_RULE,
    PROGRESS,
    Record,
)
from conclave.tools.explore.model.waits import TTL_MAX_S

STEP: Final = "step"
"""The verb of a point that is a step. Its key is the step's number."""
WRITES: Final = frozenset(
    {"put", "delete", "txn", "compact", "grant", "revoke"}
    | {"lock", "unlock", "campaign", "proclaim", "resign", *KUBERNETES_WRITES}
)
CHANGES: Final = frozenset({"put", "delete", "txn", *KUBERNETES_WRITES})
"""Writes of the user's data. The service may have changed a file or another system just before."""
ROUTINE: Final = frozenset({CONNECT, DISCONNECT, KEEP_ALIVE, PROGRESS})
"""Verbs of records that come with time, and say little about what a program does."""
NOT_REQUESTS: Final = frozenset({CONNECT, DISCONNECT, END, DROPPED})
DISCOVERY: Final = frozenset({HTTP, "health", "status", "alarm", "member-list"})
LOOP_MIN: Final = 8
"""So many changes of one object, in a wait that does not end, are a loop."""
RULES_MAX: Final = 5
Key = TypeVar("Key")
Item = TypeVar("Item")


def count_requests(records: Iterable[Record], replica: str) -> int:
    """Return the number of a replica's records, without connections and keep-alives."""
    return sum(each.service == replica and not is_routine(each) for each in records)


def resource_of(record: Record) -> str:
    """Return the resource of a request to Kubernetes, such as `pods`; "" = it went to etcd."""
    return record.key.partition("/")[0] if record.protocol == KUBERNETES else ""


def is_lease(record: Record) -> bool:
    """Whether a record concerns the Leases of Kubernetes, or another lock of leader election."""
    is_of_leases = (record.group, resource_of(record)) == ("coordination.k8s.io", "leases")
    return is_of_leases or record.holder is not None


def is_event_object(record: Record) -> bool:
    """Whether a record concerns the Event objects of Kubernetes."""
    return resource_of(record) == "events" and record.group in ("", "events.k8s.io")


def is_renewal(record: Record) -> bool:
    """Whether a record belongs to the upkeep of a lease, of etcd or of Kubernetes."""
    return record.verb == KEEP_ALIVE or is_lease(record)


def is_change(record: Record) -> bool:
    """Whether a request has changed the user's data."""
    is_write = record.verb in CHANGES and not is_routine(record)
    return is_write and record.outcome == "ok" and not record.unchanged


def real_changes(records: Iterable[Record], revision: int = 0) -> list[Record]:
    """Return the writes to Kubernetes after a revision that have certainly changed an object. The
    response to any other write has a version that was seen before."""
    found, seen = list[Record](), set[int]()
    for each in filter(is_change, records):
        is_new = each.revision > revision and each.revision not in seen
        if is_new or each.verb == "delete":
            found.append(each)
            seen.add(each.revision)
    return found


def overlaps(first: Record, second: Record) -> bool:
    """Whether two writes may change the same key."""
    own, others = (it.ranges or ((it.key, f"{it.key}\0"),) for it in (first, second))
    return any(a[0] < b[1] and b[0] < a[1] for a in own for b in others)


def is_refused_write(record: Record) -> bool:
    """Whether the API server has refused a write."""
    return bool(resource_of(record)) and record.verb in CHANGES and record.outcome == "error"


def is_idle(record: Record) -> bool:
    """Whether a controller's write has changed nothing, or had a conflict. Chance decides how many
    there are. On etcd, a failed comparison is a result like any other."""
    return bool(resource_of(record)) and (
        record.unchanged or record.response.startswith("409 Conflict")
    )


def allows_stale(record: Record) -> bool:
    """Whether a record is a list that the API server may serve from a cache of any age."""
    is_list = record.verb == "list" and record.outcome == "ok" and not is_routine(record)
    return is_list and "version 0" in record.request.split(", ")


def is_routine(record: Record) -> bool:
    """Whether a record comes with time, and says little about what a program does."""
    if record.protocol != KUBERNETES:
        return record.verb in ROUTINE
    is_plain = record.verb == HTTP or (record.verb == END and record.outcome != "error")
    return is_plain or record.verb in ROUTINE or is_lease(record) or is_event_object(record)


def unreadable_connections(records: Sequence[Record]) -> list[Record]:
    """Return the connections to etcd that have sent bytes, but no request. The proxy takes each
    unknown protocol for HTTP."""
    used = {it.connection for it in records if it.verb not in (CONNECT, DISCONNECT)}
    closed = {it.connection for it in records if it.verb == DISCONNECT or it.outcome == "error"}
    unread = closed - used
    return [
        it
        for it in records
        if (it.verb, it.protocol) == (CONNECT, HTTP) and it.connection in unread
    ]


def grouped(items: Iterable[Item], key: Callable[[Item], Key]) -> defaultdict[Key, list[Item]]:
    """Return records or other items by a key, each group in their order."""
    groups: defaultdict[Key, list[Item]] = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def numbered(items: Iterable[Item], key: Callable[[Item], object]) -> dict[Item, int]:
    """Return the number of each item among those with its key, from 1."""
    return {it: number for own in grouped(items, key).values() for number, it in enumerate(own, 1)}


def words_of(record: Record) -> str:
    """Return the text that describes the content of a request or an event."""
    return record.response if record.verb == EVENT else record.request


@lru_cache(maxsize=8_192)
def without_numbers(text: str) -> str:
    """Return a text without what differs between runs: IDs, revisions, ports and times."""
    return re.sub(r"[\w.:-]+", lambda word: "0" if re.search(r"\d", word[0]) else word[0], text)


def without_ordinals(name: str) -> str:
    """Return the name that is the same for siblings such as `db-0` and `db-1`."""
    return re.sub(r"\d+", "0", name)


def longest_ttl_s(records: Iterable[Record]) -> int:
    """Return the longest TTL in a trace, up to `TTL_MAX_S`; 0 = it has no lease."""
    return max((each.ttl_s for each in records if each.ttl_s <= TTL_MAX_S), default=0)


def missing_rules(records: Iterable[Record], clean: Iterable[Record] = ()) -> list[str]:
    """Return a sentence for each rule that a service lacks, unless `clean` shows that too."""
    known = {each.response for each in clean}
    responses = dict.fromkeys(it.response for it in records if it.response not in known)
    denied = (it for it in responses if it.startswith(FORBIDDEN) and LACKS_RULE in it)
    return [each.removeprefix(FORBIDDEN) for each in denied][:RULES_MAX]
