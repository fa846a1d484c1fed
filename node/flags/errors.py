"""Errors that keep `conclave-etcd` from starting. As in etcd, an unreadable command line ends with
exit code 2, all others with 1."""

from __future__ import annotations


class UsageError(Exception):
    """The command line cannot be parsed. The text is that of Go's package flag."""


class Refused(Exception):
    """The member cannot start with these settings; `hint` says what to do."""

    def __init__(self, reason: str, hint: str = "") -> None:
        super().__init__(reason)
        self.hint = hint
