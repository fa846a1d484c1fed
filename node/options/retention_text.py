"""Parses etcd's option --auto-compaction-retention.

Imports only the standard library, because the command line loads it at startup.

Source: etcd server/embed/etcd.go (parseCompactionRetention), Go's time.ParseDuration.
"""

from __future__ import annotations

from contextlib import suppress

from conclave.duration import go_duration

HOUR_SECONDS = 3600.0
SECONDS_MAX = 100 * 365 * 24 * HOUR_SECONDS


def parse_retention(mode: str, text: str) -> float:
    """The retention in seconds (mode periodic) or revisions (mode revision).

    A plain number means hours or revisions. A duration such as 30m is valid for periodic only; etcd
    would read its nanoseconds as revisions.

    Raises:
        ValueError: the mode or text is invalid; the message shows valid values.
    """
    if mode not in ("periodic", "revision"):
        raise ValueError(f"invalid auto-compaction-mode {mode!r}: must be periodic or revision")
    retention = -1.0
    if text.isdecimal() and text.isascii():
        retention = int(text) * (HOUR_SECONDS if mode == "periodic" else 1)
    elif mode == "periodic":
        with suppress(ValueError):
            retention = go_duration(text)
    if not 0 <= retention <= (SECONDS_MAX if mode == "periodic" else 1 << 62):
        kind = (
            "a number of revisions (1000)"
            if mode == "revision"
            else "hours (1) or a duration (10h, 30m, 5s)"
        )
        raise ValueError(f"invalid auto-compaction-retention {text!r}: use {kind}, or 0 to disable")
    return retention
