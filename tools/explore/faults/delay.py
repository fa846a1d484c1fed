"""Holds a request or an event while the scenario continues."""

from __future__ import annotations

from conclave.cluster.model.trace import EVENT
from conclave.tools.explore.faults.fault import Fault, Site, Wording
from conclave.tools.explore.model.records import STEP


class Delay(Fault):
    name = "delay"
    cause = (
        "A busy server or network delays requests and events; the usual fix is a precondition"
        " on the version, or a watch from the revision of the last read."
    )
    words = Wording("{owned} is delayed", "delayed")
    event_words = Wording("{the} reaches {service} late", "delayed")
    trap = "delay"
    never_at = (STEP,)
    holds_call = True

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        """A delayed request only makes a controller slower, because the next step waits for it."""
        return not site.scenario.server.has_controllers or site.point.verb == EVENT
