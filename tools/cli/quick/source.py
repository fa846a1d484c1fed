"""Chooses where `status`, `health`, `leader` and `diagnose` get their result."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from conclave.cluster.client.client import ClusterClient
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick import EXTERNAL

if TYPE_CHECKING:
    from conclave.tools.cli.external.single_look import SingleLook


def is_single_look(options: Mapping[str, Any]) -> bool:
    return any(options[name] is not None for name in EXTERNAL)


def source_of(session: Session, options: Mapping[str, Any]) -> ClusterClient | SingleLook:
    """The etcd at `--endpoints`, or else the supervisor of the chosen cluster."""
    if not is_single_look(options):
        return connect(session)
    from conclave.tools.cli.external.single_look import SingleLook  # loads a supervisor's modules

    return SingleLook(options)
