"""Remembers which resourceVersions have expired for a replica after the fault `gap`. Pure.

A client that resumes its watch from such a version gets the error 410 again. A client that lists
again always recovers, because the version of a new list is never expired.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class Expiry:
    """The expired versions of one resource."""

    below: int = 0
    """Older versions stay expired. This is the version of the event that was dropped."""
    through: int = 0
    """This version and older ones are expired until the next list, which may return this one."""

    @property
    def oldest(self) -> int:
        """The oldest version from which a watch may resume."""
        return max(self.below, self.through + 1)

    def listed(self, version: int) -> None:
        """The replica has read the present state. `version` is that of its list; 0 = unknown."""
        self.through = 0
        self.below = min(self.below, version or self.below)
