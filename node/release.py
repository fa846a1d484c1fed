"""The etcd release whose behaviour is served: its version and its features."""

from __future__ import annotations

from typing import Final, NamedTuple

ETCD_VERSION: Final = "3.7.1"
"""Clients parse it as a semantic version."""
SNAPSHOT_VERSION: Final = "3.6.0"
"""The version that a saved snapshot names. Later releases of etcd upgrade it, earlier ones refuse a
newer one."""


class Feature(NamedTuple):
    """A feature that etcd can switch on or off. Here, its state is fixed."""

    stage: str
    """ALPHA or BETA."""
    enabled: bool
    """Whether a member behaves as an etcd with this feature."""


FEATURES: Final = {
    "AllAlpha": Feature("ALPHA", enabled=False),
    "AllBeta": Feature("BETA", enabled=False),
    "CompactHashCheck": Feature("ALPHA", enabled=True),
    "FastLeaseKeepAlive": Feature("BETA", enabled=True),
    "InitialCorruptCheck": Feature("ALPHA", enabled=True),
    "LeaseCheckpoint": Feature("ALPHA", enabled=True),
    "LeaseCheckpointPersist": Feature("ALPHA", enabled=True),
    "PriorityRequest": Feature("ALPHA", enabled=False),
    "SetMemberLocalAddr": Feature("ALPHA", enabled=False),
    "StopGRPCServiceOnDefrag": Feature("ALPHA", enabled=False),
    "TxnModeWriteWithSharedBuffer": Feature("BETA", enabled=True),
}
"""Source: etcd server/features/etcd_features.go."""
