"""Sorts the records of a trace: writes, and routine traffic that comes with time. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from conclave.cluster.model.trace import (
    CONNECT,
    DISCONNECT,
    END,
    HTTP,
    KEEP_ALIVE,
    KUBERNETES,
    KUBERNETES_WRITES,
    PROGRESS,
    Record,
)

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
LEASES: Final = "leases"
EVENTS: Final = "events"
"""The same among the resources of Kubernetes."""


def count_requests(records: Iterable[Record], replica: str) -> int:
    """Return the number of a replica's records, without connections and keep-alives."""
    return sum(each.service == replica and not is_routine(each) for each in records)


def resource_of(record: Record) -> str:
    """Return the resource of a request to Kubernetes, such as `pods`; "" = it went to etcd."""
    return record.key.partition("/")[0] if record.protocol == KUBERNETES else ""


def is_routine(record: Record) -> bool:
    """Whether a record comes with time, and says little about what a program does."""
    if record.protocol != KUBERNETES:
        return record.verb in ROUTINE
    is_plain = record.verb == HTTP or (record.verb == END and record.outcome != "error")
    return is_plain or record.verb in ROUTINE or resource_of(record) in (LEASES, EVENTS)


def without_numbers(text: str) -> str:
    """Return a text without what differs between runs: IDs, revisions, ports and times."""
    return re.sub(r"[\w.:-]+", lambda word: "0" if re.search(r"\d", word[0]) else word[0], text)
