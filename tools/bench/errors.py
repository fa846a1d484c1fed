"""Errors of measurements."""

from __future__ import annotations


class BenchFailed(Exception):
    """The measurement failed; the text says why."""
