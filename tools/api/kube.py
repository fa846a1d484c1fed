"""A Kubernetes control plane on a cluster, for tests of controllers.

    with cluster.kube(fake_nodes=3, node_timeout="5s") as kube:
        kube.save("clean")
        subprocess.run(["kubectl", "create", "deployment", "web", "--image=web"], env=kube.env())
        cluster.kill("fake-2")
        …
        kube.restore("clean")

`restore` writes the old objects as new revisions. So the API server, all controllers and watches
notice the changes (`kube_restore`). `Cluster.restore` takes the whole store back, with its
revisions, and then starts the control plane again.
"""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, Generic, Self, TypeVar

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    NotRunning,
    StartFailed,
    WaitTimeout,
)
from conclave.cluster.model.hints import command
from conclave.cluster.settings.variables import (
    PROGRAMS_KUBECONFIG,
    program_variables,
    without_other_kubernetes,
)
from conclave.duration import parse_duration
from conclave.tools.api.boundary import names_cluster
from conclave.tools.api.handle import Duration, Nodes, seconds
from conclave.tools.api.kube_objects import Objects
from conclave.tools.api.kube_restore import Restorer
from conclave.tools.api.kv import KeyValues
from conclave.tools.kube.control_plane import plane
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import server_url
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER, FAKE_NODES_MAX
from conclave.tools.kube.control_plane.preset import preset
from conclave.tools.kube.control_plane.programs import find_with_preset
from conclave.tools.kube.idle.access import OBJECTS, Access
from conclave.tools.kube.idle.kinds import Kinds
from conclave.tools.kube.idle.look import Rest

C = TypeVar("C", bound=Nodes)
NOT_READY: Final = b"node.kubernetes.io/not-ready"
"""A taint that new Kubernetes nodes have until the controller manager has seen them."""
SETTLED_S: Final = 120.0


@names_cluster(lambda self: self.cluster.client.name)
class KubeControlPlane(Generic[C]):
    """A running control plane. Exiting its `with` block stops it."""

    def __init__(self, cluster: C, parts: Sequence[plane.Started], fake_nodes: int) -> None:
        self.cluster = cluster
        """The cluster that keeps the objects."""
        self.server = server_url(parts[0].port)
        """The address of the API server: https://127.0.0.1:PORT."""
        files = PlaneFiles(Path(cluster.client.status()["directory"]))
        self.kubeconfig = files.kubeconfig.with_name(PROGRAMS_KUBECONFIG)
        """For kubectl and client libraries."""
        self.nodes = [f"fake-{number}" for number in range(1, fake_nodes + 1)]
        """The names of the fake nodes, for `cluster.kill` and others."""
        self.saved: dict[str, Objects] = {}
        """The states of `save`, by name."""
        if CONTROLLER_MANAGER.name in {part.name for part in parts}:
            self._await_settled()
        access = Access(cluster.client)
        self._rest, self._kinds = Rest(access), Kinds(access)
        self._restorer = Restorer(access, self._rest, self._kinds)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.down()

    def down(self) -> None:
        """Stop the control plane. The cluster keeps running and retains the objects."""
        client = self.cluster.client
        with suppress(NotRunning):
            plane.end(client, client.status())

    def env(self) -> dict[str, str]:
        """The environment for kubectl, and for a controller under test."""
        return without_other_kubernetes(os.environ) | program_variables(
            self.cluster.client.status()
        )

    def configuration(self) -> Any:
        """The configuration for clients of the package `kubernetes`.

        Raises:
            ImportError: the package is not installed.
        """
        from kubernetes import client, config  # type: ignore[import-not-found]

        found = client.Configuration()
        config.load_kube_config(str(self.kubeconfig), client_configuration=found)
        return found

    def is_at_rest(self) -> bool:
        """Check once, without waiting, for the state that `wait_at_rest` waits for. A single check
        can miss an event that is on its way to a controller."""
        return self._rest.is_reached()

    def wait_at_rest(self, *, timeout: Duration = 60.0) -> Self:
        """Wait until the objects no longer change, the API server has passed on all writes, and
        Kubernetes' controllers, the scheduler and the fake nodes have no work. Events, leases and
        retries after a back-off do not count. The queues of your own controller are not seen.

        Raises:
            WaitTimeout: with the objects that keep changing, or the part that has work.
        """
        self._rest.wait(seconds(timeout))
        return self

    def discover_kinds(self) -> Self:
        """Wait until the garbage collector watches all kinds that exist now, and each has been
        listed once. A new kind costs a restart of the controller manager. Otherwise, the call takes
        a few milliseconds.

        Raises:
            WaitTimeout: a kind is unavailable, or the controller manager does not start.
        """
        self._kinds.discover()
        return self

    def save(self, name: str = "clean") -> Self:
        """Save all objects under a name, for this object's `restore`. First calls `discover_kinds`,
        and waits up to 20 s for the objects to stop changing."""
        self.saved[name] = self._restorer.save()
        return self

    def restore(self, name: str = "clean") -> Self:
        """Restore the saved objects, and delete newer ones. Returns once no pending work in
        Kubernetes can change them. Controllers see the restore like any other change.

        Raises:
            BadRequest: nothing was saved under this name.
            WaitTimeout: another program keeps recreating objects.
        """
        if name not in self.saved:
            raise BadRequest(f"no objects were saved as {name!r}", hint="call kube.save() first")
        self._restorer.restore(self.saved[name])
        return self

    def _await_settled(self) -> None:
        """Wait until pods can be created, and all fake nodes accept pods.

        Raises:
            WaitTimeout: that did not happen in time.
        """
        deadline = time.monotonic() + SETTLED_S
        while waits := self._waits_for():
            if time.monotonic() > deadline:
                raise WaitTimeout(
                    f"timed out waiting for {waits}", hint=command("logs", APISERVER.name)
                )
            time.sleep(0.1)

    def _waits_for(self) -> str:
        account = f"{OBJECTS}serviceaccounts/default/default"
        nodes = {name: f"{OBJECTS}minions/{name}" for name in self.nodes}
        kv = KeyValues(self.cluster.client)
        if kv.get(account) is None:
            return "the default service account"
        for name, key in nodes.items():
            if NOT_READY in (kv.get(key) or NOT_READY):
                return f"node {name} to become ready"
        return ""


def start_parts(
    client: ClusterClient,
    *,
    fake_nodes: int,
    node_timeout_ms: float | None,
    bin_folder: str | None,
    flags: Sequence[str],
    trace: bool = False,
    at_once: bool = False,
    quick_claims: bool = False,
    probe: bool = True,
    controllers: bool = True,
) -> list[plane.Started]:
    """Start the nodes that are down and the parts of a control plane, as `conclave kube up` does.

    Args:
        at_once: pods on fake nodes take no time, unless their annotations say so.
        quick_claims: the volume controller retries an unbound claim each second.
        probe: measure the outages of the API server.
        controllers: False = start neither the controller manager nor the scheduler.

    Raises:
        NotRunning: the cluster does not run.
        StartFailed: for any other reason, with the end of a log if there is one.
    """
    if not 0 <= fake_nodes <= FAKE_NODES_MAX:
        raise StartFailed(f"fake_nodes must be between 0 and {FAKE_NODES_MAX}, got {fake_nodes}")
    if (node_timeout_ms or 0) < 0:
        raise StartFailed("node_timeout must not be negative", hint='node_timeout="5s"')
    if bin_folder is not None and not os.path.isdir(bin_folder):
        raise StartFailed(f"bin_folder {os.fspath(bin_folder)!r} is not a directory")
    folder = None if bin_folder is None else Path(bin_folder).resolve()
    try:
        programs = find_with_preset(folder, plane.running_folders(client))
        wanted = plane.Wanted(
            programs=programs if controllers else {APISERVER: programs[APISERVER]},
            arguments=flags,
            trace=trace,
            at_once=at_once,
            quick_claims=quick_claims,
            probe=probe,
            fake_nodes=fake_nodes,
            node_timeout_ms=node_timeout_ms,
        )
        with suppress(ValueError):  # there is none
            timeout_ms = max(wanted.ready_timeout_ms, parse_duration(preset("timeout")))
            wanted = replace(wanted, ready_timeout_ms=timeout_ms)
        if client.status()["state"] != "READY":
            client.start(["down"])
            client.wait("ready", timeout_ms=round(wanted.ready_timeout_ms))
        return list(plane.start(client, client.status(), wanted))
    except NotRunning:
        raise
    except ClusterError as error:
        said = "\n".join([error.message, *map(str, error.data.get("log", ()))])
        raise StartFailed(said, hint=error.advice, data=error.data) from error
    except OSError as error:
        raise StartFailed(f"cannot write the control plane's files: {error}") from error
