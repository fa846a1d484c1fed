"""Replaces the supervisor of a connected cluster by one with other settings.

`conclave connect` launches the successor itself, unless `conclave up --attach` owns the supervisor.
The old supervisor then does that before it exits. So the successor has the same owner, and stays in
the same systemd unit.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from conclave.cluster.client.launch import launch
from conclave.cluster.engine.external.description import Secrets, described_in
from conclave.cluster.host import exit_message
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.model.hints import command
from conclave.cluster.process import backup_credentials
from conclave.cluster.settings.config import ClusterConfig, paths_of


class Successor:
    """Raises `BadRequest` unless it is a connection with the name of the running one."""

    def __init__(self, wanted: Mapping[str, Any], running: ClusterConfig) -> None:
        try:
            settings = msgspec.convert(wanted.get("settings"), dict[str, Any])
            self._secrets = msgspec.convert(wanted.get("secrets"), Secrets, str_keys=True)
        except msgspec.ValidationError as error:
            raise BadRequest(f"invalid value for reconnect: {error}") from error
        self._config = config = ClusterConfig.from_document(settings)
        if not (running.is_connected and config.is_connected and config.name == running.name):
            raise BadRequest("only a connected cluster can reconnect", hint=command("connect"))
        described_in(config)

    def launch(self, owner: int, conclave: Sequence[str]) -> None:
        """Start it, after the old supervisor has released its locks."""
        try:
            with self._secrets.passed():
                held = backup_credentials.variables_of(self._config.backup_to)
                list(launch(self._config, owner=owner, conclave=conclave, bucket_variables=held))
        except ClusterError as error:
            exit_message.leave(paths_of(self._config).runtime, error.message)
