import subprocess

import pytest

from conclave.tools.explore.backend.processes import Threads, cpu_seconds


def test_process_is_running_only_while_it_computes():
    script = "read line; while :; do :; done"
    with subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE) as program:
        try:
            threads = Threads([program.pid])
            assert any(not threads.are_running() for _ in range(100_000))
            program.stdin.close()
            assert any(threads.are_running() for _ in range(100_000))
        finally:
            program.kill()


@pytest.mark.slow
def test_cpu_time_stays_while_descendants_exit():
    compute = "i=0; while [ $i -lt 100000 ]; do i=$((i+1)); done"
    fork = "for i in 1 2 3 4 5 6 7 8; do sleep 0.00$i & done; wait"
    script = f"{compute}; echo; while :; do {fork}; done"
    with subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE) as program:
        try:
            program.stdout.readline()
            readings = [cpu_seconds([program.pid]) for _ in range(100)]
        finally:
            program.kill()

    assert min(readings) > 0
