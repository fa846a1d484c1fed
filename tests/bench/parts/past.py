"""Keeps the results of comparisons as JSON files, and plots them over time."""

from __future__ import annotations

import io
import json
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from tests.bench.parts.labels import label_of

PLOT: Final = "ratios.svg"
SHOWN: Final = {
    "1/s": "rates: right is better",
    "ms": "latencies: left is better",
    "s": "times: left is better",
    "MiB": "memory: left is better",
    "%": "idle: left is better",
}
"""Unit → title."""
ROW_INCHES: Final = 0.22
OLDEST: Final = 0.2
"""Opacity of the oldest results. The newest are black."""


def keep(directory: Path, document: str) -> None:
    """Save a result under today's date, and plot all results."""
    directory.mkdir(parents=True, exist_ok=True)
    today = time.strftime("%Y-%m-%d")
    (directory / f"{today}.json").write_text(document + "\n")
    results = {path.stem: json.loads(path.read_text()) for path in sorted(directory.glob("*.json"))}
    (directory / PLOT).write_bytes(plot(results))


def plot(results: Mapping[str, Any]) -> bytes:
    """Return the ratios "conclave per etcd" as SVG: a line for each figure, and a dot for each
    date. The newest result also has the range of its rounds."""
    import matplotlib as mpl
    from matplotlib.figure import Figure

    newest = list(results.values())[-1]["rows"]
    titles = {unit: [row["title"] for row in newest if row["unit"] == unit] for unit in SHOWN}
    titles = {unit: figures for unit, figures in titles.items() if figures}
    heights = [len(figures) + 2 for figures in titles.values()]
    with mpl.rc_context({"svg.hashsalt": "conclave", "svg.fonttype": "none", "font.size": 8.0}):
        figure = Figure(figsize=(9, ROW_INCHES * sum(heights)), layout="constrained")
        charts = figure.subplots(
            len(titles), sharex=True, squeeze=False, gridspec_kw={"height_ratios": heights}
        )
        for (unit, figures), axes in zip(titles.items(), charts[:, 0], strict=True):
            for age, (date, result) in enumerate(reversed(list(results.items()))):
                dark = max(OLDEST, 1.0 - age * 0.3)
                rows = [row for row in result["rows"] if row["title"] in figures]
                heights_of = [figures.index(row["title"]) for row in rows]
                axes.plot([row["ratio"] for row in rows], heights_of, "ko", alpha=dark, label=date)
                if age == 0:
                    spread = [row["ratios"] or [row["ratio"]] for row in rows]
                    axes.hlines(heights_of, list(map(min, spread)), list(map(max, spread)), "grey")
            axes.axvline(1.0, color="grey", linewidth=0.8)
            axes.set_xscale("log", base=2)
            axes.xaxis.set_major_formatter("{x:g}×")
            axes.set_yticks(range(len(figures)), [label_of(title) for title in figures])
            axes.set_ylim(len(figures) - 0.5, -0.5)
            axes.set_title(f"conclave / etcd, {SHOWN[unit]}", loc="left")
        charts[0, 0].legend(frameon=False)
        drawn = io.BytesIO()
        figure.savefig(drawn, format="svg", metadata={"Date": None})
    return drawn.getvalue()
