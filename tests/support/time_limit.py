"""A pytest plug-in that lets no test hang, and names failures before the run has ended.

pytest-timeout alone sets one alarm for a test, and cancels it at the first failure. The clean-up
after that failure would have no limit.
"""

from __future__ import annotations

import signal
import sys
from collections.abc import Generator

import pytest
from pytest_timeout import get_env_settings


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Give each phase the whole limit. The alarm repeats, because a `finally` may hang too."""
    settings = get_env_settings(item.config)
    if not settings.timeout or settings.method != "signal":
        return (yield)
    item.config.hook.pytest_timeout_set_timer(item=item, settings=settings)
    signal.setitimer(signal.ITIMER_REAL, settings.timeout, settings.timeout)
    try:
        return (yield)
    finally:
        item.config.hook.pytest_timeout_cancel_timer(item=item)


pytest_runtest_setup = pytest_runtest_teardown = pytest_runtest_call


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """A run that is killed prints no summary."""
    if report.failed and hasattr(report, "node"):  # from a worker of xdist
        sys.stdout.write(f"\n{report.outcome}: {report.nodeid}\n{report.longreprtext[-2_000:]}\n")
