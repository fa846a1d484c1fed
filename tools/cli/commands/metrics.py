"""`conclave metrics`: metrics of the supervisor and the nodes."""

from __future__ import annotations

from math import isfinite

import click

from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session


@click.command("metrics", cls=Command)
@pass_session
def metrics_command(session: Session) -> None:
    """Print supervisor and node metrics. With --json, print them as a list of samples."""
    text = connect(session).metrics()
    session.result(metrics_document(text) if session.json else {}, text.splitlines())


def metrics_document(text: str) -> dict[str, object]:
    """Schema `conclave/metrics.v1`. NaN and infinity become null, because JSON lacks them."""
    from prometheus_client.parser import text_string_to_metric_families

    samples = [
        {
            "name": sample.name,
            "labels": sample.labels,
            "value": float(sample.value) if isfinite(sample.value) else None,
            "type": family.type,
        }
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    ]
    return {"schema": "conclave/metrics.v1", "samples": samples}
