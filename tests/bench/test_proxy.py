"""The measurements of the proxy. No test here checks how fast it is."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.cluster.host.trace_file import read_trace
from conclave.tools.bench.errors import BenchFailed
from tests.bench.parts.paced_load import PUTS_PER_SESSION, run_paced
from tests.bench.proxy import (
    PARTS,
    gateway_put_ms,
    main,
    measure_proxy,
    paired,
    proxy_pids,
)
from tests.support.live_cluster import running_cluster


def test_result_has_the_median_of_the_ratios_and_marks_a_missed_target() -> None:
    result = paired("put", "ms", [(2.0, 1.0), (3.0, 3.0), (8.0, 2.0)], float)

    line = result.with_target("at most 1.5×", met=False).line()

    assert " ".join(line.split()) == "put 3.00 2.00 ms 2.00× 1.00–4.00 MISSED: at most 1.5×"


@pytest.mark.parametrize("option", ["--rounds=0", "--seconds=nan", "--minutes=-1"])
def test_option_out_of_range_is_refused(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main([option])

    assert "must be positive" in capsys.readouterr().err


@pytest.mark.e2e
def test_loads_pass_the_proxy_and_fail_without_a_member(tmp_path: Path) -> None:
    with running_cluster(tmp_path, "paced", 1) as cluster:
        before = proxy_pids(cluster.client)
        tap = cluster.client.trace_open("load")
        endpoints = tap["variables"]["CONCLAVE_ENDPOINTS"].split(",")

        rate = run_paced(endpoints, 4 * PUTS_PER_SESSION, 0.5, sessions=True)
        gateway_put_ms(endpoints, 0.0)

        cluster.client.traces(["load"])
        verbs = [(each.verb, each.protocol) for each in read_trace(Path(tap["path"]))]
        assert (len(before), len(proxy_pids(cluster.client))) == (0, 1)
        assert 0 < rate <= 4 * PUTS_PER_SESSION
        assert verbs.count(("put", "grpc")) == 2 * PUTS_PER_SESSION
        assert (verbs.count(("keep-alive", "grpc")), verbs.count(("put", "http"))) == (2, 1)

        cluster.client.kill(["n1"])
        with pytest.raises(BenchFailed):
            run_paced(endpoints, 10, 0.1)
        with pytest.raises(BenchFailed, match="no response"):
            gateway_put_ms(endpoints, 0.0)


@pytest.mark.e2e
def test_every_target_is_measured(tmp_path: Path) -> None:
    with running_cluster(tmp_path, "bench", 1) as cluster:
        results = list(measure_proxy(cluster.client, PARTS, rounds=2, seconds=0.05, memory_s=0.2))

    untraced, *others = results
    assert (untraced.direct, untraced.met) == (0, True)
    assert all(each.traced for each in others if each.unit != "%")  # CPU time counts in ticks
    assert [len(each.ratios) for each in others if each.target] == [2, 2, 2, 0]
