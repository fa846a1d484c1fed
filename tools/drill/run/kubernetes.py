"""The control plane of a drill with the key `kubernetes`.

The drill starts one and removes it at the end, unless the cluster has one already, or the drill
lists parts among its services (`conclave kube exec`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.run.services import end_services
from conclave.tools.kube.control_plane import plane
from conclave.tools.kube.control_plane.arguments import KEEP_HISTORY, NO_COMPACTION
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES, FAKE_NODES_PATTERN
from conclave.tools.scenario.plan.drill import Drill, KubernetesPlan
from conclave.tools.scenario.plan.service import ServicePlan, part_of
from conclave.tools.scenario.run.consent import Consent
from conclave.tools.scenario.run.kube_programs import bin_directory


def plane_of(drill: Drill) -> KubernetesPlan | None:
    """Return the control plane that a drill needs besides its services."""
    has_own = any(part_of(plan) == APISERVER.name for plan in drill.services.values())
    return None if has_own else drill.kubernetes


def as_started(drill: Drill, consent: Consent) -> Drill:
    """Return a drill whose API server compacts only with consent. By default, an API server
    compacts every five minutes."""
    if consent.allow_compaction:
        return drill
    services = {
        name: replace(plan, env={**plan.env, KEEP_HISTORY: "1"})
        for name, plan in drill.services.items()
        if part_of(plan) == APISERVER.name
    }
    plan = drill.kubernetes
    plan = plan and replace(plan, flags=(*plan.flags, NO_COMPACTION))
    return replace(drill, kubernetes=plan, services=drill.services | services)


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
    from conclave.tools.kube.idle.access import Access  # few drills need them
    from conclave.tools.kube.idle.kinds import Kinds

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
