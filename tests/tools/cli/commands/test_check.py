"""`conclave check` against a real etcd."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.command import RunConclave, document_of, error_of
from tests.support.etcd_cluster import free_ports
from tests.support.etcd_process import running_etcd


@pytest.mark.e2e
@pytest.mark.quiet  # below 100 operations per second, a check is inconclusive
def test_check_finds_a_real_etcd_in_order(run: RunConclave, tmp_path: Path) -> None:
    with running_etcd(tmp_path) as etcd:
        result = run("check", "--for", "2s", "--endpoints", etcd.address, "--json")

    report = document_of(result)
    assert result.exit_code == Exit.DONE, report["reasons"]
    assert {check["result"] for check in report["checks"]} == {"ok"}
    assert report["operations"]["acked"] > 0


def test_check_reports_that_no_endpoint_answers(run: RunConclave) -> None:
    closed = f"127.0.0.1:{free_ports(1)[0]}"

    result = run("check", "--endpoints", closed, "--json")

    assert result.exit_code == Exit.VOID
    error = error_of(result)
    assert "failed to read from any endpoint" in error["message"]
    assert error["hint"] == f"etcdctl endpoint status --endpoints {closed}"
