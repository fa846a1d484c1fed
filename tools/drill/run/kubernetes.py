"""The control plane of a drill with the key `kubernetes`.

The drill starts one and removes it at the end, unless the cluster has one already, or the drill
lists parts among its services (`conclave kube exec`).
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.errors import BadDrill
from conclave.tools.drill.plan.drill import Drill, KubernetesPlan
from conclave.tools.drill.plan.service import ServicePlan, part_of
from conclave.tools.drill.run.services import end_services
from conclave.tools.kube.control_plane import plane
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES, FAKE_NODES_PATTERN
from conclave.tools.kube.control_plane.programs import find_with_preset


def plane_of(drill: Drill) -> KubernetesPlan | None:
    """Return the control plane that a drill needs besides its services."""
    has_own = any(part_of(plan) == APISERVER.name for plan in drill.services.values())
    return None if has_own else drill.kubernetes


def require_programs(plan: KubernetesPlan | None, running: ClusterClient | None) -> None:
    """Check that a control plane can start, before anything is started for it.

    Raises:
        ClusterError: a program of Kubernetes is missing, or does not work.
    """
    if plan is None or (running and APISERVER.name in plane.part_names(running.status())):
        return
    find_with_preset(require_bin_directory(plan))


def require_bin_directory(plan: KubernetesPlan) -> Path | None:
    """Return the directory of the programs; None = the usual ones.

    Raises:
        BadDrill: it does not exist.
    """
    folder = bin_directory(plan)
    if folder is not None and not os.path.isdir(folder):
        raise BadDrill(
            f"kubernetes.bin: {folder!r} is not a directory",
            hint="specify the directory that contains kube-apiserver, or remove 'bin'",
            data={"key": "kubernetes.bin"},
        )
    return None if folder is None else Path(folder).resolve()


@contextmanager
def control_plane(
    plan: KubernetesPlan | None, client: ClusterClient, say: Callable[[str], None]
) -> Iterator[bool]:
    """Provide a control plane, if there is a plan. Yields whether it was started for this block.

    Raises:
        ClusterError: it did not start.
    """
    if plan is None:
        yield False
        return
    status = client.status()
    names = plane.part_names(status)
    is_new = APISERVER.name not in names
    try:
        if is_new:
            say("starting Kubernetes")
            _start(plan, client)
        else:
            say("using the cluster's existing control plane, with its nodes and flags")
            client.resume(names)
            client.start(names)
        yield is_new
    finally:
        leave_control_plane(client, is_new=is_new)


def leave_control_plane(client: ClusterClient, *, is_new: bool) -> None:
    """Remove a control plane that a drill has started, and repair any other."""
    with suppress(ClusterError):  # the cluster is gone
        status = client.status()
        if is_new:
            plane.end(client, status)
            return
        names = plane.part_names(status)
        end_services(dict.fromkeys(names, ServicePlan()), client)
        if FAKE_NODES in names:
            client.start([FAKE_NODES_PATTERN])


def discover_kinds(client: ClusterClient) -> None:
    """Make the kinds that `setup` has defined usable.

    Raises:
        WaitTimeout: as `Kinds.discover`.
    """
    from conclave.tools.kube.rest.access import Access  # few drills need them
    from conclave.tools.kube.rest.kinds import Kinds

    Kinds(Access(client)).discover()


def _start(plan: KubernetesPlan, client: ClusterClient) -> None:
    from conclave.tools.api.handle import Nodes  # few drills need them
    from conclave.tools.api.kube import KubeControlPlane, start_parts

    parts = start_parts(
        client,
        fake_nodes=plan.fake_nodes,
        controllers=plan.controllers is not False,
        node_timeout_ms=None,
        bin_folder=bin_directory(plan),
        flags=[str(each) for each in plan.flags],
    )
    KubeControlPlane(Nodes(client), parts, plan.fake_nodes)  # waits until pods can run


def bin_directory(plan: KubernetesPlan) -> str | None:
    """Return the directory that `bin` names; None = the default of `conclave kube up`."""
    return os.path.expanduser(plan.bin) if plan.bin else None
