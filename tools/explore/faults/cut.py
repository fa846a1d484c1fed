"""Ends the stream of a watch, and keeps its history. The stream stalls first, so that there is a
backlog.

A client of Kubernetes has other code for a watch that times out than for a broken connection. Each
ending has its own run, because the list after one ending would repair the damage of the other.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from conclave.cluster.model.point import TrapFault
from conclave.cluster.model.trace import EVENT, WATCH, Record
from conclave.tools.explore.faults.fault import Fault, Wording
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.server import API_SERVER, Server
from conclave.tools.explore.output.spellings import DISCONNECTED, SERVER_ERROR


class Cut(Fault):
    name = "cut"
    cause = (
        "A watch ends whenever a server or a load balancer restarts; the usual fix is to watch"
        " from the revision after the last read or event that was handled."
    )
    words = Wording("{owned} ends as soon as it is created", "delayed, created, then disconnected")
    event_words = Wording(
        "a watch of {service} ends before {the}", "disconnected before the event arrived"
    )
    trap: ClassVar[TrapFault] = "cut"
    only_at = (WATCH, EVENT)
    is_default = False
    drops_event = True
    errors = (DISCONNECTED, SERVER_ERROR)
    holds_call = True

    @classmethod
    def forms(
        cls, server: Server, clean: CleanResult, record: Record | None
    ) -> Sequence[type[Fault]]:
        """On etcd, a watch always ends with its connection."""
        return (Cut, BrokenConnection) if server is API_SERVER else (Cut,)


class BrokenConnection(Cut):
    """The watch ends as it does when the API server restarts."""

    trap = "break"
    cause = (
        "The connection of a watch breaks whenever an API server or a load balancer restarts; the"
        " usual fix is to catch that error, and to resume after the last event that was handled."
    )
    words = Wording(
        "the connection of {owned} breaks as soon as it is created",
        "delayed, created, then the connection broke",
    )
    event_words = Wording(
        "the connection of a watch of {service} breaks before {the}",
        "the connection broke before the event arrived",
    )
