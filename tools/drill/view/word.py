"""The words for a drill's outcome and for its setting `--leader-loss`. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING


def outcome_name(outcome: str) -> str:
    """Return the word for a value of `Report.outcome`."""
    return "inconclusive" if outcome == "void" else outcome


def leader_loss_note(leader_loss: str) -> str:
    """Return what the death of a leader costs in this run, and on a real etcd."""
    if leader_loss == "etcd":
        return "leader failover: after an election timeout, as in etcd (--leader-loss etcd)"
    return "leader failover: faster than etcd, which takes 1 to 2 s (--leader-loss fast)"


if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Serve the old names of classes and functions that have moved."""
        from conclave.old_names import moved_name

        return moved_name(__name__, name)
