"""Counters of gRPC calls as Prometheus text, with the names of grpc-go's metrics.

Every method appears from the start with every status code, because a rate over a missing series is
empty. That makes about a thousand lines. They are written directly in 1 ms; prometheus-client needs
9 ms.
Source: grpc-ecosystem/go-grpc-prometheus, InitializeMetrics.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import Final

from conclave.node.api.call import Method
from conclave.node.api.metrics_text import go_number

GRPC_CODES: Final = (
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
)
"""Names by status code, spelled as in grpc-go's metrics (`Canceled`)."""


def render_calls(methods: Iterable[Method], *, timed: bool = False) -> bytes:
    """The four counter families, and a histogram of durations if calls are `timed`."""
    labelled = [(method, labels_of(method)) for method in methods]
    lines = [
        *_head("grpc_server_started_total", "Total number of RPCs started."),
        *(f"grpc_server_started_total{{{labels}}} {m.started}" for m, labels in labelled),
        *_head("grpc_server_handled_total", "Total number of RPCs completed."),
        *(line for method, labels in labelled for line in _handled(method, labels)),
        *_head("grpc_server_msg_received_total", "Total number of messages received."),
        *(
            f"grpc_server_msg_received_total{{{labels}}} {m.messages_received}"
            for m, labels in labelled
        ),
        *_head("grpc_server_msg_sent_total", "Total number of messages sent."),
        *(f"grpc_server_msg_sent_total{{{labels}}} {m.messages_sent}" for m, labels in labelled),
    ]
    if timed:
        lines += _head("grpc_server_handling_seconds", "RPC latency in seconds.", "histogram")
        lines += (line for method, labels in labelled for line in _durations(method, labels))
    return ("\n".join(lines) + "\n").encode()


def labels_of(method: Method) -> str:
    """The labels of a method's series. No name needs escaping."""
    return (
        f'grpc_method="{method.name}",grpc_service="{method.service}",'
        f'grpc_type="{method.kind.value}"'
    )


def _head(name: str, text: str, kind: str = "counter") -> Iterator[str]:
    yield f"# HELP {name} {text}"
    yield f"# TYPE {name} {kind}"


def _handled(method: Method, labels: str) -> Iterator[str]:
    for code, count in zip(GRPC_CODES, method.handled, strict=True):
        yield f'grpc_server_handled_total{{grpc_code="{code}",{labels}}} {count}'


def _durations(method: Method, labels: str) -> Iterator[str]:
    durations = method.durations
    bounds = (*map(go_number, durations.bounds_seconds), "+Inf")
    for bound, total in zip(bounds, accumulate(durations.counts), strict=True):
        yield f'grpc_server_handling_seconds_bucket{{{labels},le="{bound}"}} {total}'
    yield f"grpc_server_handling_seconds_count{{{labels}}} {sum(durations.counts)}"
    yield f"grpc_server_handling_seconds_sum{{{labels}}} {go_number(durations.sum_seconds)}"
