"""The command that restores keys."""

from __future__ import annotations

from conclave.cluster.management.commands import Commands
from conclave.cluster.management.members.requests import Requests
from conclave.cluster.operations.worker import Worker


class KeyCommands:
    """The command of one cluster."""

    def __init__(self, commands: Commands, requests: Requests, worker: Worker) -> None:
        """Register the command."""
        self._commands = commands
        self._requests = requests
        self._worker = worker
