"""Refuses a drill that cannot work on its cluster, before anything is started or broken.

`drill validate`, `--dry-run` and the run itself all call `preflight`. It changes nothing, and runs
no command of the drill. `target.ability` has the further checks for a target.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.engine.binary import find_etcd
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import ServiceDocument, StatusDocument, service_rows
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.external import check_may_drill
from conclave.cluster.model.hints import command, either
from conclave.cluster.settings.config import ClusterConfig, load
from conclave.tools.drill.run.kubernetes import plane_of
from conclave.tools.drill.run.services import rows_of
from conclave.tools.kube.control_plane.part import PARTS
from conclave.tools.kube.control_plane.plane import part_names
from conclave.tools.kube.control_plane.programs import folders, require
from conclave.tools.kube.manifests.read import is_command
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.position import at_key
from conclave.tools.scenario.plan.service import ServicePlan, part_of
from conclave.tools.scenario.plan.validate import (
    validate_drill,
    validate_engine,
    validate_new_cluster,
)
from conclave.tools.scenario.run.consent import Consent
from conclave.tools.scenario.run.images import images_of
from conclave.tools.scenario.run.kube_programs import require_programs
from conclave.tools.scenario.run.manifests import read_manifests
from conclave.tools.terminal.view.service_view import adding_again


def preflight(drill: Drill, cluster: ClusterClient | ClusterConfig, consent: Consent) -> None:
    """Check a drill against a running cluster, or against the configuration of a new one.

    Raises:
        ClusterError: the drill cannot work there, lacks consent, or needs a missing program.
    """
    if isinstance(cluster, ClusterConfig):
        running = None
        validate_new_cluster(drill, cluster)
        if cluster.engine == "etcd":
            find_etcd(cluster.etcd_path)
    else:
        running = cluster
        check_running(drill, cluster.status(), consent)
    for plan in drill.services.values():
        if (part := part_of(plan)) in PARTS and "--bin" not in plan.run.split():
            require(PARTS[part].program, folders())
    require_programs(plane_of(drill), running)
    images_of(drill)
    if drill.kubernetes and not any(map(is_command, drill.kubernetes.install)):
        read_manifests(drill, has_objects=bool(running and part_names(running.status())))


def check_running(drill: Drill, status: StatusDocument, consent: Consent) -> None:
    """The part of `preflight` that depends on the state of a running cluster. A run repeats it,
    because an earlier run may have changed the members.

    Raises:
        ClusterError: the drill cannot work there, or lacks consent.
    """
    check_may_drill(status)
    names = [node["name"] for node in status["nodes"]]
    has_learners = any(node["role"] == "learner" for node in status["nodes"])
    validate_drill(drill, names, has_learners=has_learners)
    if lack := consent.on(status).lack_for(drill):
        hint = f"to run it on {status['cluster']!r}, add {lack.options}"
        raise BadDrill(f"{drill.name} {lack.deed}", hint=hint)
    rows = service_rows(status)
    for name, plan in drill.services.items():
        with at_key(f"services.{name}"):
            _check_service(name, plan, rows)
            if not plan.added and not (drill.kubernetes and name not in rows):
                rows_of({name: plan}, status)
    if capabilities_of(status).runs_members and (
        stored := load(Path(status["directory"], "cluster.json"))
    ):
        validate_engine(drill, stored[0], [name for name in rows if rows[name].get("trace")])


def _check_service(name: str, plan: ServicePlan, rows: Mapping[str, ServiceDocument]) -> None:
    """A service of the cluster has its endpoints already, so a drill cannot change its trace."""
    if name not in rows:
        return
    if plan.added:
        raise Conflict(
            f"the cluster already has a service {name!r}",
            hint=either("rename the drill's service", command("service.rm", name)),
        )
    if plan.trace not in (None, rows[name].get("trace", False)):
        has = "without" if plan.trace else "with"
        raise BadDrill(
            f"services.{name}.trace: the cluster already runs service {name} {has} tracing",
            hint=adding_again(name, "with --trace" if plan.trace else "without --trace"),
        )
