"""The announced downgrade target, which stays until it is cancelled.

After `downgrade enable`, the cluster version and the storage version are the target. Operators wait
for that, and then replace etcd's members one by one by the previous minor release. All members here
have the same version, so the versions are only reported.

Source: etcd server/etcdserver/version (version.go, monitor.go, downgrade.go), cluster_util.go.
"""

from __future__ import annotations

import re

from conclave.node.machine.answer import Operation
from conclave.node.machine.errors import (
    DowngradeInProgress,
    InvalidDowngradeTarget,
    NoDowngrade,
    Refusal,
    WrongVersionFormat,
)
from conclave.node.machine.record import DOWNGRADE_TARGET
from conclave.node.machine.view import View
from conclave.node.proto import rpc

_NAMES = r"[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*"
_VERSION = re.compile(
    rf"([0-9]{{1,18}})\.([0-9]{{1,18}})(?:\.[0-9]+(?:-{_NAMES})?(?:\+{_NAMES})?)?"
)


def parse_target(text: str) -> str | Refusal:
    """Return the target as major.minor.0, such as 3.5.0 for 3.5 or 3.5.21. Refuses with
    WrongVersionFormat."""
    match = _VERSION.fullmatch(text) if text.isascii() else None
    if match is None:
        return WrongVersionFormat()
    return f"{int(match[1])}.{int(match[2])}.0"


class Downgrade:
    """The announcement, in memory and as a record."""

    __slots__ = ("target",)

    def __init__(self, view: View) -> None:
        """Load it from `view`."""
        self.target = (view.get(DOWNGRADE_TARGET) or b"").decode()
        """major.minor.0, or "" if no downgrade is announced."""

    def cluster_version(self, server_version: str) -> str:
        """The version of the cluster and of its storage, as major.minor.0."""
        major, minor, *_ = server_version.split(".")
        return self.target or f"{major}.{minor}.0"

    def check(self, target: str, cluster_version: str) -> Refusal | None:
        """Check whether a downgrade can be announced. Both versions are major.minor.0.

        Refuses with InvalidDowngradeTarget, DowngradeInProgress.
        """
        major, minor, _ = cluster_version.split(".")
        if target != f"{major}.{int(minor) - 1}.0":
            return InvalidDowngradeTarget()
        return DowngradeInProgress() if self.target else None

    def apply(self, request: rpc.DowngradeRequest) -> list[Operation] | Refusal:
        """Announce a downgrade to a checked target (ENABLE) or cancel it (CANCEL). Returns the
        effects.

        Refuses with DowngradeInProgress or NoDowngrade, if another request was first.
        """
        if request.action == rpc.DowngradeRequest.ENABLE:
            if self.target:
                return DowngradeInProgress()
            self.target = request.version
            return [(DOWNGRADE_TARGET, self.target.encode())]
        if not self.target:
            return NoDowngrade()
        self.target = ""
        return [(DOWNGRADE_TARGET, None)]
