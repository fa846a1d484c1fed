"""Writes all reference pages, and the client's thin methods."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from tests.generators.reference import (
    client_methods,
    command_line,
    drill_files,
    drill_report,
    management_socket,
    python_api,
    target_files,
)

FOLDER = Path(__file__).resolve().parents[3] / "docs" / "reference"
PAGES: Mapping[str, Callable[[], str]] = {
    "cli.md": command_line.page,
    "drill-files.md": drill_files.page,
    "drill-reports.md": drill_report.page,
    "management-socket.md": management_socket.page,
    "python.md": python_api.page,
    "target-files.md": target_files.page,
    "../guide/reading-a-report.md": drill_report.guide,
    f"../../{client_methods.PATH}": client_methods.source,
}
"""File → function that returns its text."""

if __name__ == "__main__":
    for name, page in PAGES.items():
        path = FOLDER / name
        path.write_text(page(), encoding="utf-8")
        print(path)
