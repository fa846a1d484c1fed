"""Completes the recovery or the restore of a connected cluster whose supervisor has exited."""

from __future__ import annotations

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.recovery import Replaced
from conclave.tools.cli.backup.output import working
from conclave.tools.cli.external.machine_plan import needs_plan, reconnect
from conclave.tools.cli.framework.session import Session

GOES_ON = Hint("interrupted, but the supervisor goes on; to wait for its end: ", command("recover"))


def resumed_result(
    session: Session, client: ClusterClient, dry_run: bool, yes: bool
) -> Replaced | None:
    """Start the supervisor unless it runs; None = it has found no such operation unfinished, or
    the operation needs no supervisor."""
    if not needs_plan(client):
        return None
    if {"recover", "restore"}.isdisjoint(reconnect(session, client, dry_run=dry_run, yes=yes)):
        return None
    with working(session, "completing the unfinished operation", GOES_ON):
        return client.install()
