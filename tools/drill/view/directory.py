"""Writes a report in all its forms to the folder of its run."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import msgspec

from conclave.cluster.host.ownership import FILE_MODE
from conclave.tools.drill.report.document import Report, encode_report
from conclave.tools.drill.report.replay import encode as encode_replay
from conclave.tools.drill.view.chart import latency_svg, timeline_svg
from conclave.tools.drill.view.markdown import markdown_text
from conclave.tools.drill.view.page import html_page
from conclave.tools.drill.view.replay import replay_of

HALVES = re.compile("[\ud800-\udfff]")
"""Lone surrogates."""


def write_report(report: Report, directory: Path) -> None:
    """Write report.json, .md, .html, both drawings, events.jsonl, drill.yaml, env.json,
    replay.json.

    report.json is written first, so that the verdict is kept even if another file fails.

    Raises:
        OSError: the folder cannot be created or written.
    """
    report = writable(report)
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "report.json").write_bytes(msgspec.json.format(encode_report(report)) + b"\n")
    events = b"".join(msgspec.json.encode(event) + b"\n" for event in report.events)
    (directory / "events.jsonl").write_bytes(events)
    environment = msgspec.json.format(msgspec.json.encode(report.environment))
    (directory / "env.json").write_bytes(environment + b"\n")
    (directory / "drill.yaml").write_text(report.plan, encoding="utf-8")
    (directory / "report.md").write_text(markdown_text(report), encoding="utf-8")
    (directory / "replay.json").write_bytes(encode_replay(replay_of(report)) + b"\n")
    if report.slices:
        (directory / "timeline.svg").write_text(timeline_svg(report), encoding="utf-8")
        (directory / "latency.svg").write_text(latency_svg(report), encoding="utf-8")
    (directory / "report.html").write_text(html_page(report), encoding="utf-8")
    for path in directory.iterdir():  # including the recording, because it contains keys and values
        if path.is_file():
            path.chmod(FILE_MODE)


def writable(report: Report) -> Report:
    """Return the report with all text encodable as UTF-8.

    Log lines and keys that are not UTF-8 contain lone surrogates in Python. They are replaced.
    """
    try:
        encode_report(report)
    except UnicodeEncodeError:
        return msgspec.convert(without_surrogates(msgspec.to_builtins(report)), Report)
    return report


def without_surrogates(value: Any) -> Any:
    """Replace lone surrogates in plain values."""
    if isinstance(value, str):
        return HALVES.sub("\N{REPLACEMENT CHARACTER}", value)
    if isinstance(value, dict):
        return {without_surrogates(key): without_surrogates(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [without_surrogates(item) for item in value]
    return value
