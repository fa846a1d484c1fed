"""The jobs that plan and build new stores for all nodes, and those for alarms.

The supervisor's worker runs a job, or else the caller. The supervisor imports this module only to
name a job, so each job imports its own modules. A job returns a JSON document. It may raise
`ClusterError`, or `ClientError` if a member fails.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypedDict

import msgspec

from conclave.cluster.methods import data as api
from conclave.cluster.model.backup import (
    RestoredSnapshot,
    Seeded,
)
from conclave.cluster.model.document import Alarm
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.operations.access import Access

if TYPE_CHECKING:
    from conclave.cluster.stores.contents.site import Site


class Surveyed(TypedDict):
    """The result of one step of a recovery."""

    plan: RecoveryPlan
    readings: dict[str, Any]
    """The `Readings` for the next step."""


def list_alarms(access: Access) -> list[Alarm]:
    from conclave.cluster.stores.alarms import active

    return active(access)


def disarm_alarms(access: Access, params: api.Disarm) -> list[Alarm]:
    """Return the alarms that were active."""
    from conclave.cluster.stores.alarms import disarm

    return disarm(access, force=params.force)


def plan_restore(access: Access, params: api.RestoreSnapshot) -> RestoredSnapshot:
    from conclave.cluster.stores.restore import restore

    return restore(_site(access), params, None)


def build_restore(access: Access, params: api.RestoreSnapshot, folder: Path) -> RestoredSnapshot:
    from conclave.cluster.stores.restore import restore

    return restore(_site(access), params, folder)


def plan_recovery(access: Access) -> Surveyed:
    from conclave.cluster.stores import prepare

    return _surveying(access, {}, prepare.plan_recovery)


def check_recovery(access: Access, readings: dict[str, Any]) -> Surveyed:
    """Plan again, and check that the running nodes may be stopped."""
    from conclave.cluster.stores.prepare import before_stop

    return _surveying(access, readings, before_stop)


def build_recovery(access: Access, readings: dict[str, Any], folder: Path) -> Surveyed:
    from conclave.cluster.stores.prepare import prepare_recovery

    return _surveying(access, readings, partial(prepare_recovery, folder=folder))


def build_first_stores(access: Access, folder: Path) -> Seeded:
    """From the source of `up --from-snapshot`."""
    from conclave.cluster.stores.restore import seed

    return seed(_site(access), folder)


def _site(access: Access) -> Site:
    from conclave.cluster.stores.contents.site import Site

    return Site(access.data, access.status, access.token)


def _surveying(
    access: Access, readings: dict[str, Any], work: Callable[[Site], RecoveryPlan]
) -> Surveyed:
    from conclave.cluster.stores.contents.readings import Readings

    site = _site(access)
    site.readings = msgspec.convert(readings, Readings)
    with site.explaining():
        return {"plan": work(site), "readings": msgspec.to_builtins(site.readings)}
