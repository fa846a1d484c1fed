"""One control plane for the searches of a test module, as with the fixture `conclave_kube`."""

from __future__ import annotations

import os
from contextlib import contextmanager
from pathlib import Path

import pytest

from conclave.tools.pytest.clusters import new_cluster
from conclave.tools.pytest.explore import SearchFailed
from conclave.tools.pytest.kube import SharedPlane
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import SEARCH_PATH, unprobed_plane

ROOT = Path(__file__).parents[2]
EXPLORED = ROOT / "tests" / "support" / "explored" / "kube"
LONG = "120s"
"""Only ends a hang."""


def needs_installed(*paths):
    missing = [each for each in paths if not (ROOT / each).exists()]
    return pytest.mark.skipif(
        bool(missing), reason=f"needs {', '.join(missing)}, as .ci/run installs it"
    )


NEEDS_KOPF = needs_installed(".cache/kopf-1.42.2")


@contextmanager
def explored_plane(directory):
    """Provide the control plane. Meanwhile, the working directory is that of the controllers."""
    with shared_plane(directory) as shared, shared.lend() as lent:
        yield lent


@contextmanager
def shared_plane(directory):
    """As `explored_plane`, for tests that each borrow the control plane in its initial state."""
    home = ConclaveHome(directory)
    own = {"PATH": SEARCH_PATH, "HOME": str(home.directory)}
    with pytest.MonkeyPatch.context() as patch:
        for name in os.environ.keys() - home.environment.keys():
            patch.delenv(name)
        for name, value in (home.environment | own).items():
            patch.setenv(name, value)
        patch.chdir(EXPLORED)
        try:
            with new_cluster({"nodes": 1}) as cluster, unprobed_plane(cluster) as kube:
                yield SharedPlane(kube)
        finally:
            home.close()


def report_of(kube, *arguments, **options):
    try:
        return kube.explore(*arguments, timeout=LONG, **options)
    except SearchFailed as failure:
        return failure.report


def summary_of(report):
    return str(SearchFailed(report))


def outcomes_of(report):
    return {run.name: run.outcome for run in report.runs}


def remarks_of(report):
    return {row.name.split()[-1]: row.remark.kind for row in report.runs if row.remark}


def only_finding(report):
    assert (report.outcome, len(report.findings)) == ("found", 1), summary_of(report)
    return report.findings[0]
