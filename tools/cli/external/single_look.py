"""`status`, `health`, `leader` and `diagnose` for `--endpoints`, without a supervisor."""

from __future__ import annotations

import click

from conclave.cluster.engine.external.look import Look, look
from conclave.cluster.model.diagnosis import DiagnosisDocument
from conclave.cluster.model.document import HealthDocument, LeaderDocument, StatusDocument
from conclave.cluster.supervisor.health_warnings import strictly
from conclave.tools.cli.external.access import Options, described, with_variables


class SingleLook:
    """Has these methods of `ClusterClient`."""

    def __init__(self, options: Options) -> None:
        if not options["endpoints"]:
            raise click.UsageError("the options of an external etcd require a URL in --endpoints")
        self._access = described(with_variables(options))

    def status(self) -> StatusDocument:
        return look(*self._access, Look.status)

    def health(
        self, *, heartbeat_max_ms: float | None = None, strict: bool = False
    ) -> HealthDocument:
        if heartbeat_max_ms is not None and heartbeat_max_ms <= 0:
            raise click.BadParameter("must be positive", param_hint="--heartbeat-max")
        health = look(*self._access, lambda found: found.health(heartbeat_max_ms))
        return strictly(health) if strict else health

    def leader(self) -> LeaderDocument:
        return look(*self._access, Look.leader)

    def diagnose(self, *, for_ms: int) -> DiagnosisDocument:
        from conclave.cluster.measurement.live import diagnose_external  # the others start faster

        return diagnose_external(*self._access, for_ms / 1_000)
