"""What a supervisor can and may do with its cluster. Callers ask for one of these properties, and
not for the kind of cluster. Pure, and cheap to import.

A *connected cluster* is an external etcd that `conclave connect` has named. A *target* is one that
a drill uses.
"""

from __future__ import annotations

import json
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument


class Capabilities(NamedTuple):
    """They stay the same while a supervisor runs."""

    runs_members: bool = False
    """The members are the supervisor's processes. It chooses their names and flags, and has their
    stores and logs."""
    injects_faults: bool = False
    """The supervisor may stop members and cut links, and may run services and test loads."""
    needs_consent: bool = False
    """Other clients use the cluster during those faults. Only the faults and the keys that the
    user has agreed to are permitted, and an objection ends the drill."""
    maintains: bool = False
    """Commands may change the cluster: write keys, compact, defragment, start and restart."""
    repairs: bool = False
    """Commands may also overwrite any key, replace members, and replace their stores."""
    follows_members: bool = False
    """Others may add, move or restart a member at any time, and only polls tell that. Clients use
    the members' own URLs, at which another cluster may respond. The supervisor's start and end do
    not affect the members."""
    plans_changes: bool = False
    """A change of a member runs commands on another machine, so the user agrees to a plan first."""
    login_per_command: bool = False
    """The supervisor has an etcd user with a password. A command may bring another login, which
    is valid only for that command."""


OWN: Final = Capabilities(runs_members=True, injects_faults=True, maintains=True, repairs=True)
"""conclave's nodes, or real etcds that it runs."""
TARGET: Final = Capabilities(injects_faults=True, needs_consent=True, maintains=True)
OBSERVED: Final = Capabilities(follows_members=True, plans_changes=True, login_per_command=True)
"""A connected cluster without `--allow-maintenance`."""
MAINTAINED: Final = OBSERVED._replace(maintains=True, repairs=True)
"""A connected cluster with it."""


def capabilities_of(status: StatusDocument) -> Capabilities:
    """The capabilities of the supervisor that has written a status."""
    if "connection" in status:
        return MAINTAINED if status["connection"]["maintenance"] else OBSERVED
    return TARGET if "target" in status else OWN


@lru_cache(maxsize=8)
def capabilities_in(target: str, *, ephemeral: bool) -> Capabilities:
    """The capabilities that follow from the two settings of these names.

    A corrupt description permits no maintenance. `conclave connect` replaces it.
    """
    if not target:
        return OWN
    if ephemeral:
        return TARGET
    try:
        return MAINTAINED if json.loads(target)["allows_maintenance"] is True else OBSERVED
    except (ValueError, KeyError, TypeError):
        return OBSERVED


# The capabilities that a method of the management socket may need.


def always(_: Capabilities) -> bool:
    return True


def runs_members(capabilities: Capabilities) -> bool:
    return capabilities.runs_members


def injects_faults(capabilities: Capabilities) -> bool:
    return capabilities.injects_faults


def maintains(capabilities: Capabilities) -> bool:
    return capabilities.maintains


def repairs(capabilities: Capabilities) -> bool:
    return capabilities.repairs


def plans_repairs(capabilities: Capabilities) -> bool:
    return capabilities.repairs and capabilities.plans_changes


def needs_no_consent(capabilities: Capabilities) -> bool:
    return not capabilities.needs_consent
