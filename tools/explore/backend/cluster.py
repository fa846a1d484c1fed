"""The cluster of one run. A run does and sees everything through this class, and through its clock.

It decides nothing. The tests of the rules replace it by a scripted one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterator, Mapping
from contextlib import ExitStack, suppress
from itertools import takewhile
from pathlib import Path
from threading import Lock
from typing import Any, Final, TypeAlias

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.contents import advance
from conclave.cluster.client.etcd_access import CALL_S, cluster_errors, connect
from conclave.cluster.host.log_file import all_lines, error_lines, failure_lines, lines_before
from conclave.cluster.host.trace_file import TraceReader, settled
from conclave.cluster.methods.method import MILLISECONDS_MAX
from conclave.cluster.model.document import Event, PromisesDocument, ServiceDocument, service_rows
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.model.point import Point, TrapFault
from conclave.cluster.model.trace import Record
from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from conclave.tools.explore.backend.attempt import IsLate, attempt_step
from conclave.tools.explore.backend.processes import cpu_seconds, held_outside
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.kube.stand_in.report import read_report
from conclave.tools.scenario.plan.step import Shell, Step
from conclave.tools.scenario.run.cluster_secrets import credentials_of
from conclave.tools.scenario.secret.hiding import Secrets

LOG_LINES: Final = 8
RECORDS_MAX: Final = 500_000
Lease: TypeAlias = rpc.LeaseTimeToLiveResponse


class RunCluster:
    """A cluster of etcd with the scenario's services. Any thread may use it, and each method may
    raise `ClusterError`.

    Args:
        variables: for the steps, besides those of the cluster.
    """

    def __init__(
        self, scenario: Scenario, client: ClusterClient, variables: Mapping[str, str]
    ) -> None:
        self.scenario = scenario
        self.clock = Clock()
        self._client = client
        self._variables = variables
        self._readers: dict[str, TraceReader] = {}
        self._records: list[Record] = []
        self._other_records: list[Record] = []
        self._exits = ExitStack()
        self._lock = Lock()
        self._events: list[Event] = []
        self._reading_events = Lock()

    def close(self) -> None:
        """Stop reading from the cluster."""
        with self._lock:
            self._exits.close()

    # Steps.

    def set_up(self, perform: Callable[[Step], None]) -> None:
        """Bring the server into its state after the scenario's `setup`."""
        for step in self.scenario.drill.setup:
            perform(step)

    def attempt(self, step: Step, is_late: IsLate) -> list[str]:
        """Run a step once, as `attempt_step` does."""
        variables = dict(self._variables)
        if isinstance(step, Shell) and self.scenario.titles:  # without a file, it has one service
            program = next(iter(self.scenario.owners))
            variables["PORT"] = str(self.rows()[program]["port"])
        return attempt_step(step, self._client, variables, is_late)

    # Services.

    def rows(self) -> Mapping[str, ServiceDocument]:
        """Return the status of each service and replica."""
        return service_rows(self._client.status())

    def events(self) -> list[Event]:
        """Return the cluster's events since the run began."""
        with self._reading_events:
            since = self._events[-1]["seq"] if self._events else 0
            self._events += self._client.events(since=since)
            return list(self._events)

    def promises(self, service: str) -> PromisesDocument:
        """Return the results of a service's check `leads`."""
        return self._client.service_promises(service)

    def start(self, replica: str) -> None:
        """Start a replica, and do not wait for it."""
        self._client.start([replica], wait=False)

    def kill(self, replica: str) -> None:
        """Kill a replica. The late restart keeps its restart policy from acting."""
        self._client.kill([replica], restart_after_ms=MILLISECONDS_MAX)

    def pause(self, replica: str) -> None:
        """Pause a replica."""
        if not self._client.pause([replica])["done"]:
            raise ClusterError(f"{replica} was not running, and could not be paused")

    def resume(self, replica: str) -> None:
        """Resume a paused replica."""
        self._client.resume([replica])

    def stop_all(self) -> None:
        """Stop the services. They get a moment to remove what they have outside of `TMPDIR`."""
        self._client.stop(list(self.scenario.owners), timeout_ms=self.scenario.server.stop_ms)

    def reaches(self, replica: str, state: str, timeout_ms: int) -> bool:
        """Wait for a state of `conclave wait`, and return whether it was reached in time."""
        with suppress(WaitTimeout):
            self._client.wait(f"service {replica}={state}", timeout_ms=timeout_ms)
            return True
        return False

    def log_of(self, replica: str, end: int | None = None) -> list[str]:
        """Return the lines of a log before an offset, or its end with its panics and exceptions."""
        path = Path(self._client.logs([replica])["paths"][replica])
        return failure_lines(path, LOG_LINES) if end is None else lines_before(path, end, LOG_LINES)

    def output_of(self, replica: str) -> tuple[list[str], bool]:
        """Return `all_lines` of a log."""
        return all_lines(Path(self._client.logs([replica])["paths"][replica]))

    def errors_of(self, replica: str) -> list[str]:
        """As `log_of`, with earlier errors. Entries of `accept` contain the text of `log_of`."""
        return error_lines(Path(self._client.logs([replica])["paths"][replica]), LOG_LINES)

    def start_hint(self, replica: str) -> str | None:
        """Return what the pod of a stand-in lacks."""
        return read_report(self._client.status(), replica).hint

    def cpu_s(self, replicas: Container[str]) -> float:
        """Return the CPU time that the present processes of some replicas have used."""
        return cpu_seconds(self.pids(replicas))

    def held(self) -> set[str]:
        """Return the services' ports and files that another run could use too."""
        owners, rows = self.scenario.owners, self.rows()
        ports = {rows[replica]["port"] for replica in owners}
        ports.update(it["listen"] for name in owners for it in rows[name].get("ports", {}).values())
        own = self._client.status()["directory"], self._variables["TMPDIR"]
        return set(held_outside(self.pids(owners), ports, [Path(it).resolve() for it in own]))

    def pids(self, replicas: Container[str]) -> list[int]:
        """Return the present processes of some replicas."""
        return [row["pid"] for name, row in self.rows().items() if name in replicas and row["pid"]]

    # The trace and the trap.

    def records(self) -> list[Record]:
        """Return the services' requests to the explored server so far, ordered by time."""
        paths = self._client.traces(list(self.scenario.owners))["paths"]
        with self._lock:
            for name, path in paths.items():
                if name not in self._readers:
                    self._readers[name] = self._exits.enter_context(TraceReader(Path(path)))
                for record in self._readers[name].read():
                    kept = self._records if self._explores(record) else self._other_records
                    kept.append(record)
            del self._records[RECORDS_MAX:], self._other_records[RECORDS_MAX:]
            return settled(self._records)

    def other_records(self) -> list[Record]:
        """Return the requests to another server that `records` has read."""
        return settled(self._other_records)

    def _explores(self, record: Record) -> bool:
        return True

    def set_trap(self, point: Point, trap: TrapFault, **options: Any) -> None:
        """Let the proxy hold the call at a point. `options` are those of `ClusterClient`."""
        self._client.trap_set(point.service, point.verb, trap, key=point.key, **options)

    def held_calls(self, has_ended: Callable[[], bool]) -> Iterator[Event]:
        """Yield each call when the proxy holds it, until the run has ended."""
        # A control plane outlives the run, and has the traps of later ones.
        events = takewhile(lambda _: not has_ended(), self._client.events(follow=True))
        return (each for each in events if each["type"] == "trap.held")

    def release_trap(self) -> None:
        """Let the held call go on, with the effect of the trap."""
        self._client.trap_release()

    def deliver_trap(self) -> bool:
        """Send the request that the trap has kept, and return whether the server has responded."""
        return bool(self._client.trap_deliver()["delivered"])

    # What the server stores.

    def write_unrelated_key(self) -> None:
        """Increase the revision."""
        advance(self._client.status(), self._client.token()["token"])

    def expire_history(self) -> None:
        """Let no watch resume from an earlier revision."""
        self.write_unrelated_key()  # a compaction keeps its own revision
        self._client.compact()

    def living_leases(self, ids: Collection[int]) -> list[Lease]:
        """Return those of these leases that have not expired, with their keys."""
        if not ids:
            return []
        client = self._client
        with (
            cluster_errors("leases"),
            connect(client.status(), client.token()["token"], CALL_S) as etcd,
        ):
            found = [etcd.lease_time_to_live(each, keys=True) for each in ids]
        # An expired lease has a negative TTL, but keeps its granted TTL until its keys are deleted.
        return [each for each in found if each.grantedTTL]

    def revoke(self, lease: Lease) -> bool:
        """Revoke a lease; False = it has just expired."""
        client = self._client
        with (
            cluster_errors("revoke"),
            connect(client.status(), client.token()["token"], CALL_S) as etcd,
        ):
            with suppress(CallFailed):
                etcd.lease_revoke(lease.ID)
                return True
            return False

    def end_elections(self, replica: str, *, at_once: bool) -> float:
        """Return for how many seconds a dead replica remains the leader, apart from its leases."""
        return 0.0

    def secrets(self) -> Secrets:
        """Return the passwords and keys that the run may have seen."""
        return credentials_of(self._client)
