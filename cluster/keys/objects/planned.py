"""The facts about one write of an object, which the review keeps instead of its value."""

from __future__ import annotations

import msgspec

from conclave.cluster.kubernetes.stored import Owner
from conclave.cluster.model.restored_keys import KeyOutcome


class Planned(msgspec.Struct, gc=False):
    """A plan may have 100,000 of these."""

    directory: str
    namespace: str
    kind: str
    outcome: KeyOutcome
    size: int
    uid: str = ""
    """"" = it is encrypted, or is deleted."""
    owners: tuple[Owner, ...] = ()
