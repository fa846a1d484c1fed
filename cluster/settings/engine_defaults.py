"""Default settings of a new cluster, by engine and by the option --leader-loss."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.config import ClusterConfig
from conclave.node.options.settings import SETTINGS

TICKS: Final[Mapping[str, Mapping[str, int]]] = {
    "fast": {"heartbeat_ticks": 5, "election_ticks": 50},
    "etcd": {"heartbeat_ticks": 10, "election_ticks": 100},
}
"""Heartbeat interval and election timeout for each value of --leader-loss."""


def default_config(name: str, engine: str, leader_loss: str | None = None) -> ClusterConfig:
    """The default configuration. For the engine `etcd` these are etcd's own defaults.

    Raises:
        BadRequest: as `leader_loss_settings`.
    """
    config = ClusterConfig(name=name, engine=engine)
    config = replace(config, **leader_loss_settings(engine, leader_loss or config.leader_loss))
    if engine != "etcd":
        return config
    return replace(
        config,
        lease_checkpoint_interval_ms=0,
        snapshot_count=100_000,
        corrupt_check_time_ms=0,
    )


def leader_loss_settings(engine: str, leader_loss: str) -> dict[str, Any]:
    """The fields of `ClusterConfig` that a value of --leader-loss sets.

    Raises:
        BadRequest: the engine does not have it.
    """
    if engine == "etcd" and leader_loss != "etcd":
        raise BadRequest(
            f"--engine etcd does not support --leader-loss {leader_loss}",
            hint="remove the setting, or use the conclave engine",
        )
    return {"leader_loss": leader_loss, **TICKS.get(leader_loss, {})}


def chosen_limits(config: ClusterConfig) -> list[str]:
    """The settings that differ from the defaults of a real etcd."""
    usual = default_config(config.name, "etcd")
    return [name for name in SETTINGS if getattr(config, name) != getattr(usual, name)]
