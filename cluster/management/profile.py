"""Network profiles: typical networks as impairments of links. Pure.

Figures are for one direction, so a round trip takes twice the delay. They are typical values, not
measurements of a particular network.
"""

from __future__ import annotations

from collections.abc import Mapping

from conclave.cluster.model.document import ProfileName
from conclave.cluster.model.link_selector import LinkDirection
from conclave.cluster.model.names import node_number
from conclave.transport.mesh.fault import Impairment

LAN = Impairment(delay_ms=0.2, jitter_ms=0.1)
"""One building with some switches."""
WAN = Impairment(delay_ms=40, jitter_ms=5, loss=0.0005)
"""One continent."""
PROFILES: Mapping[ProfileName, Impairment] = {
    "lan": LAN,
    "wan": WAN,
    "3-region": WAN,
    "satellite": Impairment(delay_ms=280, jitter_ms=20, loss=0.005, rate_bytes=2_500_000),
    "lossy-wifi": Impairment(delay_ms=2, jitter_ms=15, loss=0.03, reorder=0.01, duplicate=0.001),
}
REGIONS = 3
BETWEEN_REGIONS_MS: Mapping[frozenset[int], float] = {
    frozenset({0, 1}): 35,
    frozenset({0, 2}): 45,
    frozenset({1, 2}): 75,
}
"""One-way delays, as between two coasts of an ocean and a place inland of the first. Nodes are
assigned to regions in turn: n1, n4, … are in region 0."""


def profile_of(name: ProfileName, link: LinkDirection) -> Impairment:
    """The impairment of a link by a profile."""
    if name != "3-region" or link.client:
        return PROFILES[name]
    regions = frozenset((node_number(end) - 1) % REGIONS for end in (link.sender, link.to))
    if len(regions) == 1:
        return LAN
    delay_ms = BETWEEN_REGIONS_MS[regions]
    return Impairment(delay_ms=delay_ms, jitter_ms=delay_ms / 10, loss=WAN.loss)
