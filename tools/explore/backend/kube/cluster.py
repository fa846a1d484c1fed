"""The cluster of one run on Kubernetes. It follows all objects by one watch of etcd."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime
from functools import cached_property, partial
from http import HTTPStatus
from pathlib import Path
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.log_file import last_lines, plain_lines, size_of, text_after
from conclave.cluster.kubernetes.objects import LEADER
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.model.trace import KUBERNETES, Record
from conclave.cluster.observe.prometheus import read_samples
from conclave.tools.api.kv import KeyValues
from conclave.tools.explore.backend.cluster import RunCluster
from conclave.tools.explore.backend.kube.clean_runs import CleanRuns
from conclave.tools.explore.backend.kube.control_plane import ControlPlane
from conclave.tools.explore.backend.kube.user import User
from conclave.tools.explore.backend.kube.writes import locks_of
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import TTL_MAX_S
from conclave.tools.explore.objects.expected import OwnValues
from conclave.tools.explore.objects.fields import INJECTED_FINALIZERS
from conclave.tools.explore.objects.store import Store
from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import MERGE
from conclave.tools.kube.control_plane.files import CUT_OFF, PlaneFiles
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER
from conclave.tools.kube.errors import KubeError, Refused
from conclave.tools.kube.idle.access import OBJECTS, Access
from conclave.tools.kube.images import stand_in_name
from conclave.tools.kube.stand_in.namespaces import refusal
from conclave.tools.kube.stand_in.pod_network.failures import Failure, read_failures
from conclave.tools.kube.stand_in.report import image_reports, read_report
from conclave.tools.scenario.plan.step import Step
from conclave.tools.scenario.run.cluster_secrets import read_secrets
from conclave.tools.scenario.secret.hiding import Secrets

CONFLICTS_MAX: Final = 20
LOG_BYTES_MAX: Final = 4 << 20
PROGRAM_LINES: Final = 50
FAIL_OPEN: Final = "apiserver_admission_webhook_fail_open_count"
REJECTIONS: Final = "apiserver_admission_webhook_rejection_count"
CONVERSIONS: Final = "apiserver_conversion_webhook_request_total"


class KubeCluster(RunCluster):
    """A control plane that was restored for this run.

    Args:
        own_values: those of the run's job.
    """

    def __init__(
        self,
        scenario: Scenario,
        client: ClusterClient,
        variables: Mapping[str, str],
        plane: ControlPlane,
        clean_runs: CleanRuns,
        own_values: OwnValues,
    ) -> None:
        super().__init__(scenario, client, variables)
        self.clean_runs = clean_runs
        self.own_values = own_values
        self.user = User(plane.kube.kubeconfig)
        self._exits.callback(self.user.close)
        self._plane = plane
        self._kv = KeyValues(client)
        self._store: Store | None = None
        self._first_keys = set[bytes]()
        self._watch_error: ClusterError | None = None

    def set_up(self, perform: Callable[[Step], None]) -> None:
        """Later runs restore the result of the first one."""
        self._plane.set_up(partial(super().set_up, perform))
        self._follow_objects()

    def _explores(self, record: Record) -> bool:
        return record.protocol == KUBERNETES

    def expire_history(self) -> None:
        """The proxy does that, because the API server keeps its history in a cache."""

    def end_elections(self, replica: str, *, at_once: bool) -> float:
        """Deleting a dead controller's locks saves their 15 s. One from `setup` has to expire."""
        remaining_s = 0.0
        for key in locks_of(replica, self.records()):
            path = OBJECTS + re.sub("^endpoints/", "services/endpoints/", key)
            if at_once and path.encode() not in self._first_keys:
                self._kv.delete(path)
            else:
                remaining_s = max(remaining_s, _duration_s(self._kv.get(path)))
        return remaining_s

    def secrets(self) -> Secrets:
        """With all values that Secrets have had."""
        stored = self._store.secrets() if self._store else read_secrets(self._client)
        return super().secrets() | stored

    # Objects.

    @property
    def store(self) -> Store:
        """The objects since `set_up`."""
        if self._watch_error is not None:
            raise self._watch_error
        assert self._store is not None
        return self._store

    def _follow_objects(self) -> None:
        # Changes after this revision may be in the first read too. They are then applied twice.
        watcher = self._kv.watch(prefix=OBJECTS, since=self._kv.revision())
        self._exits.callback(self.clock.spawn, watcher.close)  # the next run need not wait for it
        first = self._kv.get_prefix(OBJECTS)
        self._first_keys = set(first)
        store = self._store = Store(first, datetime.now(UTC).date())

        def follow() -> None:
            try:
                while True:
                    with suppress(WaitTimeout):
                        for change in watcher:
                            store.apply(change.key, change.value, change.revision)
                        return
            except ClusterError as error:
                self._watch_error = error

        self.clock.spawn(follow)

    def revision(self) -> int:
        """Return the newest resourceVersion."""
        return self._kv.revision()

    def resync(self) -> None:
        """Write the run's new objects again, unchanged. Controllers get an event for each, as at
        their periodic resync."""
        for key, text in self.store.new_objects().items():
            self._kv.txn(when={key: text}, put={key: text})

    def set_finalizers(self, path: str, first: Sequence[str], last: Sequence[str]) -> None:
        """Replace an object's `INJECTED_FINALIZERS`, through the API server as any controller does.

        Raises:
            Refused: the API server has refused that.
        """

        def write(user: User) -> None:
            found = user.request("GET", path)["metadata"]
            others = [it for it in found.get("finalizers", ()) if it not in INJECTED_FINALIZERS]
            finalizers = [*first, *others, *last]
            metadata = {"resourceVersion": found["resourceVersion"], "finalizers": finalizers}
            user.request("PATCH", path, {"metadata": metadata}, MERGE)

        with closing(User(self._plane.kube.kubeconfig)) as user:  # each thread needs its own
            for _ in range(CONFLICTS_MAX):
                try:
                    return write(user)
                except Refused as error:
                    if error.status != HTTPStatus.CONFLICT:
                        raise
            return write(user)

    # What the programs say.

    def log_sizes(self) -> dict[str, int]:
        """Return the size of each replica's log in bytes."""
        return {replica: size_of(path) for replica, path in self._log_paths.items()}

    def log_between(self, replica: str, begin: int, end: int) -> list[str]:
        """Return the lines of a log between two offsets, or the last ones of these."""
        begin = max(begin, end - LOG_BYTES_MAX)
        return plain_lines(text_after(self._log_paths[replica], begin, max(0, end - begin)))

    def failed_connections(self) -> list[tuple[str, Failure]]:
        """Return the destinations that each replica cannot reach. Only a stand-in knows them."""
        replicas = self.scenario.owners
        return [(it, failure) for it in replicas for failure in read_failures(self._files, it)]

    def program_log(self, pod: Document) -> list[str] | None:
        """Return the last lines of a pod's program; None = the pod is fake."""
        directory = self._files.of_pod(stand_in_name(pod["metadata"]["uid"]))
        logs = sorted(directory.glob("*.log"), key=lambda path: (len(path.name), path.name))
        # A program that has just been restarted has printed nothing yet.
        return [line for it in logs for line in last_lines(it, PROGRAM_LINES)] if logs else None

    def program_hint(self) -> str | None:
        """Return what the pods of such programs lack."""
        status = self._client.status()
        return read_report(status, *image_reports(status)).hint

    @cached_property
    def _log_paths(self) -> dict[str, Path]:
        paths = self._client.logs(list(self.scenario.owners))["paths"]
        return {replica: Path(paths[replica]) for replica in self.scenario.owners}

    @cached_property
    def _files(self) -> PlaneFiles:
        return PlaneFiles(Path(self._client.status()["directory"]))

    # The control plane.

    def is_at_rest(self) -> bool:
        """Whether Kubernetes' own controllers have no pending work."""
        return self._plane.kube.is_at_rest()

    @cached_property
    def has_controllers(self) -> bool:
        """Whether the control plane has a controller manager."""
        return CONTROLLER_MANAGER.name in self.rows()

    def pause_controllers(self, most_s: float) -> None:
        """Pause the controller manager. It resumes in time even if the search is killed."""
        if self.has_controllers:
            self._client.pause([CONTROLLER_MANAGER.name], for_ms=round(1e3 * most_s))

    def resume_controllers(self) -> None:
        """End that pause."""
        if self.has_controllers:
            self._client.resume([CONTROLLER_MANAGER.name])

    def discover_kinds(self) -> None:
        """Let the garbage collector notice new kinds now. By itself, it needs 30 s."""
        self._plane.kube.discover_kinds()

    def cut_off(self, replica: str) -> bool:
        """Disconnect a stand-in from the API server, although its webhooks stay reachable. Returns
        whether that is possible."""
        is_stand_in = self.scenario.plan_of(replica).deployment or self.scenario.images
        if not is_stand_in or refusal():
            return False
        (self._files.stand_ins / replica / CUT_OFF).touch()
        return True

    def ignored_webhook_failures(self) -> Counter[str]:
        """Count the failed calls that `failurePolicy: Ignore` has hidden, by the webhook's name."""
        found = Counter[str]()
        with suppress(KubeError, KeyError):  # a note is not worth a failed run
            for each in read_samples(self._metrics(), FAIL_OPEN):
                found[each.labels["name"]] += int(each.value)
        return found

    def webhook_refusals(self) -> int:
        """Count the requests that webhooks have failed or denied since the API server's start."""
        samples = read_samples(self._metrics(), REJECTIONS, CONVERSIONS)
        failed = (e for e in samples if e.name == REJECTIONS or e.labels.get("result") == "failure")
        return round(sum(each.value for each in failed))

    def _metrics(self) -> str:
        access = Access(self._client)
        return access.page(access.parts()[APISERVER.name], "/metrics")


def _duration_s(lock: bytes | None) -> float:
    with suppress(ValueError, LookupError, TypeError):
        document = json.loads(lock or b"")
        annotation = document["metadata"].get("annotations", {}).get(LEADER)
        spec = json.loads(annotation) if annotation else document["spec"]
        return min(float(spec["leaseDurationSeconds"]), TTL_MAX_S)
    return 0.0
