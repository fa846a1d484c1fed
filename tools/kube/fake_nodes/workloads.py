"""Warns about annotations for fake nodes that stand on a workload, where no pod gets them."""

from __future__ import annotations

from functools import partial
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_behaviour import outside_template
from conclave.tools.kube.fake_nodes.container import MISREAD
from conclave.tools.kube.fake_nodes.events import Events
from conclave.tools.kube.fake_nodes.reconciler import Reconciler

KINDS: Final = ("Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob")


def workload_checks(events: Events) -> list[Reconciler]:
    """Return the reconcilers that check each workload that changes."""

    async def check(kind: str, workload: Document) -> None:
        for message in outside_template(workload):
            await events.warn(kind, workload, MISREAD, message)

    return [Reconciler(kind, partial(check, kind), events) for kind in KINDS]
