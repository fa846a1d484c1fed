"""A pytest plug-in for CI: `--allowed-skips FILE` fails the run at a skip that the file lacks.

Each line of the file is a part of a skip's reason. Lines with `#` are comments.
An expected failure (`xfail`) counts as a skip.
"""

from __future__ import annotations

from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--allowed-skips",
        type=Path,
        metavar="FILE",
        help="fail if a test skips for a reason that this file does not list",
    )


def forbidden_skips(config: pytest.Config) -> list[str]:
    """Return a line for each skipped test or module that had to run."""
    file, reporter = (
        config.option.allowed_skips,
        config.pluginmanager.get_plugin("terminalreporter"),
    )
    if file is None or hasattr(config, "workerinput"):  # the controller of xdist has all reports
        return []
    lines = map(str.strip, file.read_text().splitlines())
    allowed = [line for line in lines if line and not line.startswith("#")]
    reasons = {report.nodeid: report.longrepr[2] for report in reporter.getreports("skipped")}
    reasons |= {report.nodeid: report.wasxfail for report in reporter.getreports("xfailed")}
    return [
        f"{name}: {reason}"
        for name, reason in reasons.items()
        if not any(part in reason for part in allowed)
    ]


def pytest_sessionfinish(session: pytest.Session) -> None:
    if forbidden_skips(session.config) and session.exitstatus == pytest.ExitCode.OK:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    config = terminalreporter.config
    if forbidden := forbidden_skips(config):
        terminalreporter.section(f"skips that {config.option.allowed_skips} lacks", red=True)
        for line in forbidden:
            terminalreporter.line(line)
