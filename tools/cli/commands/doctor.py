"""`conclave doctor`: check whether this machine can run a cluster."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from conclave.cluster.model.hints import Hint, again, then
from conclave.tools.cli.framework.chosen_cluster import created_name
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.click_types import PathType
from conclave.tools.terminal.view.colour import Paint
from conclave.tools.terminal.view.table import printable, row_lines

if TYPE_CHECKING:
    from conclave.cluster.settings.config import ClusterConfig
    from conclave.tools.cli.machine_check import Finding


MARKS: Mapping[str, tuple[str, str]] = {
    "ok": ("✓", "green"),
    "warn": ("!", "yellow"),
    "fail": ("✗", "red"),
}


@click.command("doctor", cls=Command)
@click.option("--data", type=PathType(file_okay=False), help="Data directory to check.")
@pass_session
def doctor_command(session: Session, data: str | None) -> None:
    """Check Python, packages, limits, ports, memory, directories, disk and running supervisors.

    It also lists the data that was set aside. This command makes no changes.
    """
    from conclave.cluster.client.client import known_clusters
    from conclave.cluster.directories.known_clusters import describe
    from conclave.cluster.host.places import runtime_root
    from conclave.tools.cli.machine_check import (
        check_certificates,
        check_set_aside,
        check_wiped,
        examine,
    )

    name = created_name(session)
    clusters = known_clusters()
    stale = [known.name for known in clusters if known.state == "stale"]
    running = [known for known in clusters if known.state == "running"]
    place = Path(data).absolute() if data else describe(name).directory
    findings = examine(runtime_root() / name, place, stale, stored_config(place), running)
    others = [] if data or session.cluster else [k for k in clusters if k.directory != place]
    for known in (each for each in others if each.state == "running"):
        if (config := stored_config(known.directory)) and config.tls.on:
            findings.append(check_certificates(config, known.directory, time.time()))
    for directory in dict.fromkeys([place, *(known.directory for known in others)]):
        findings += check_set_aside(directory)
    if not data:
        findings += check_wiped(session.cluster or "*")
    findings = [replace(each, advice=session.addressed(Hint(each.advice))) for each in findings]
    failed = [finding.check for finding in findings if finding.level == "fail"]
    document = {
        "schema": "conclave/doctor.v1",
        "fit": not failed,
        "findings": [finding.document() for finding in findings],
    }
    session.result(document, finding_lines(findings, session.out))
    if failed:
        raise Failure(
            f"checks failed: {', '.join(failed)}",
            hint=then("apply the fixes above", again()),
        )


def stored_config(data: Path) -> ClusterConfig | None:
    """The settings in a data directory; None = there are none, or they are unreadable."""
    from conclave.cluster.model.errors import ClusterError
    from conclave.cluster.settings.config import load

    try:
        stored = load(data / "cluster.json")
    except (ClusterError, OSError):
        return None
    return stored[0] if stored is not None else None


def finding_lines(findings: Sequence[Finding], paint: Paint) -> list[str]:
    """A line for each finding, and one for its fix."""
    rows = row_lines(
        [
            [paint(*MARKS[finding.level]), finding.check, printable(finding.detail)]
            for finding in findings
        ],
        paint.width,
    )
    lines: list[str] = []
    for row, finding in zip(rows, findings, strict=True):
        lines += row
        if finding.fix:
            # It is not wrapped: the first line of a path is a directory that must not be deleted.
            lines.append(f"   {paint('fix:', 'dim')} {finding.fix}")
    return lines
