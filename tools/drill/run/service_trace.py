"""Copies the traces of a drill's services to the directory of its run, without secrets.

Values stay only if `ClusterValues` shows them.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.ownership import FILE_MODE
from conclave.cluster.host.trace_file import TRACE, read_trace
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.trace import Record
from conclave.tools.drill.explain.timeline import attaches
from conclave.tools.drill.report.document import ServiceTrace
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.run.cluster_values import ClusterValues
from conclave.tools.scenario.run.secret import hidden
from conclave.tools.scenario.secret.hiding import Hide
from conclave.tools.terminal.view.service_view import adding_again
from conclave.tools.terminal.view.trace_lines import record_document

EARLIER_MS: Final = 30_000.0
"""The copy begins this long before the load. Of older records, it has only those that began a
watch or a lease of the run."""
EARLIER_MAX: Final = 1_000


class TraceCopy:
    """Collects the traces of one run.

    Args:
        began_at_ms: when the load began, in milliseconds since the epoch.
        started_ms: when the supervisor started, on the report's clock.
        earlier: the events before the run, with `at_ms`.
        values: learns the values in the traces.
    """

    def __init__(
        self,
        client: ClusterClient,
        began_at_ms: float,
        started_ms: float,
        earlier: Iterable[Mapping[str, Any]],
        values: ClusterValues,
    ) -> None:
        self._client = client
        self._began_at_ms = began_at_ms
        self._started_ms = started_ms
        self._removed_ms = {
            each.get("node"): each["at_ms"] for each in earlier if each["type"] == "service.removed"
        }
        self._values = values
        self._records: dict[str, list[Record]] = {}
        """By replica, because a group shares its replicas with other services."""

    def learn_values(self, names: Sequence[str]) -> None:
        """Pass on the values in the traces of some services, if the report has to hide them."""
        if not self._values.are_shown:
            for replica, path in self._client.traces(names)["paths"].items():
                self._values.learn(self._read(replica, Path(path)))

    def add(self, name: str, plan: ServicePlan) -> ServiceTrace:
        """Read the traces of a service's replicas, and return what its report says about them."""
        found = self._client.traces([name])
        untraced = tuple(found["untraced"])
        traced = {each: path for each, path in found["paths"].items() if each not in untraced}
        for replica, path in traced.items():
            if replica not in self._records:
                self._records[replica] = self._read(replica, Path(path))
        records = sum(len(self._records[replica]) for replica in traced)
        return ServiceTrace(
            traced=tuple(traced),
            untraced=untraced,
            records=records,
            file=TRACE if records else "",
            hides_values=not self._values.are_shown,
            hint=str(how_to_trace(name, plan).on(self._client.name)) if untraced else "",
        )

    def save(self, directory: Path, hide: Hide, ids: Container[int]) -> None:
        """Write all records to one file, ordered by time. Without records, there is no file.

        Args:
            ids: those of the drill's own writes.
        """
        records = [
            hidden(self._values.hide_in(record, ids), hide)
            for each in self._records.values()
            for record in each
        ]
        if records:
            records.sort(key=lambda each: each.time_ms)
            (directory / TRACE).touch(FILE_MODE)
            (directory / TRACE).write_bytes(
                msgspec.json.Encoder().encode_lines(map(record_document, records))
            )

    def _read(self, replica: str, path: Path) -> list[Record]:
        """The file may also have the records of an earlier service with the same name."""
        added_ms = max(self._started_ms, self._removed_ms.get(replica, self._started_ms))
        own = [each for each in read_trace(path) if each.time_ms >= self._began_at_ms + added_ms]
        return with_origins(own, self._began_at_ms - EARLIER_MS)


def with_origins(records: Sequence[Record], since_ms: float) -> list[Record]:
    """Return the records that have ended since a time. Before them come the last watch of each key,
    and the grant and first key of each lease that they name. Pure."""
    recent = [each for each in records if each.ended_ms >= since_ms]
    leases = {each.lease for each in recent}
    origins: dict[tuple[str, str], Record] = {}
    for record in (each for each in records if each.ended_ms < since_ms):
        if record.verb == "watch":
            origins["watch", record.key] = record
        elif record.lease in leases and (record.verb == "grant" or attaches(record)):
            origins.setdefault((record.verb, record.lease), record)
    return sorted([*list(origins.values())[-EARLIER_MAX:], *recent], key=lambda each: each.time_ms)


def how_to_trace(name: str, plan: ServicePlan) -> Hint:
    """Return the command or the key that gives a service a trace."""
    if plan.group:
        return Hint(f"trace the services of the group {name}: 'trace: true', or --trace")
    if plan.container:
        return Hint(
            "start its container with the variables of '",
            command("env", for_="container", trace=name),
            "', and set 'trace: true' for it in the drill",
        )
    if plan.added:
        return Hint(f"set 'trace: true' for the service {name} in the drill")
    return adding_again(name, "with --trace")
