"""Checks that the programs of Kubernetes that a drill needs exist, and orders its services."""

from __future__ import annotations

from collections.abc import Mapping

from conclave.tools.kube.control_plane.part import APISERVER, PARTS
from conclave.tools.kube.control_plane.programs import folders, require
from conclave.tools.scenario.plan.service import ServicePlan, part_of


def require_kubernetes(plans: Mapping[str, ServicePlan]) -> None:
    """Check that the programs of Kubernetes exist, before anything is started for a drill.

    Raises:
        NoProgram: one is missing; the hint says how to get it.
    """
    for plan in plans.values():
        part = part_of(plan)
        if part in PARTS and "--bin" not in plan.run.split():
            require(PARTS[part].program, folders())


def in_order(plans: Mapping[str, ServicePlan]) -> dict[str, ServicePlan]:
    """Put the control plane first, and its API server before the others: they all need it."""

    def place(row: tuple[str, ServicePlan]) -> int:
        part = part_of(row[1])
        return 0 if part == APISERVER.name else 1 if part else 2

    return dict(sorted(plans.items(), key=place))
