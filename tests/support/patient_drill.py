"""Changes a drill so that the speed of the machine does not decide its verdict."""

from __future__ import annotations

from copy import deepcopy
from typing import Any

LONG = "5m"
"""Only a hang takes so long."""
ELECTIONS_MAX = 100
STEADY = {"operations_min": "1/s", "patience": "2m"}
LIGHT = {"rate": "50/s", "linearizable": "20/s", "serializable": "10/s", "timeout": "5s"}
"""A workload."""
PROBE_TIMEOUT = "10s"
"""A probe allows at most 100 of its intervals."""


def patient(drill: dict[str, Any], limit: str = LONG) -> dict[str, Any]:
    """Return a copy of a drill file's content, with `limit` for each duration in a budget."""
    drill = deepcopy(drill)
    drill["steady"] = drill.get("steady", {}) | STEADY
    for part in (drill, *drill.get("services", {}).values()):
        for name in part.get("budget", {}):
            part["budget"][name] = ELECTIONS_MAX if name == "elections_max" else limit
        # Probes that time out before the first step make a drill inconclusive. A drill that has
        # to exceed its limit needs their timeouts as its outage.
        if "probe" in part and limit == LONG:
            part["probe"]["timeout"] = PROBE_TIMEOUT
    return drill
