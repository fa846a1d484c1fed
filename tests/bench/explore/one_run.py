"""Measures the overhead of one `conclave explore` run, excluding the user's program.

    python -m tests.bench.explore.one_run [--rounds 20] [--no-kubernetes] [--json]

A run is measured as a whole: a new cluster, the proxy, the program's start, one step, the checks,
and the clean-up. conclave's *overhead* excludes the fault's duration, and the time from each
start of the program to its first request. A missed target is marked, and does not change the exit
code. The Kubernetes runs are defined in `tests.bench.explore.kube_run`.
"""

from __future__ import annotations

import argparse
import shlex
import socket
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.point import Point
from conclave.cluster.model.service_settings.settings import PORT
from conclave.tools.api.service_handle import ServiceHandle
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.faults.table import FAULTS, read_fault
from conclave.tools.explore.model.scenario import Function
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.scenario import PROGRAM, from_program
from conclave.tools.explore.run.kinds import CleanRun, FirstRun, RunKind, Survey, Target
from conclave.tools.kube.control_plane.programs import NoProgram
from conclave.tools.scenario.plan.service import ServicePlan
from tests.bench.explore.kube_run import measure_kubernetes
from tests.bench.explore.timing import Result, Timed, result_of, timed

SCHEMA: Final = "conclave/bench-explore.v1"
RUN_MS_MAX: Final = 500.0
IN_STEP: Final = Point(PROGRAM, "put", "key", 2)
RUNS: Final[Mapping[str, PlannedRun | None]] = {
    "clean run": None,
    "run with the fault lost": PlannedRun("lost", IN_STEP),
    "run with the fault crash": PlannedRun("crash", IN_STEP),
}
"""The program has no lease, so a crash does not wait for an expiry."""


def use_program(client: ClusterClient) -> None:
    """Let the program put a key, and wait until it has, or has crashed."""
    address = "127.0.0.1", ServiceHandle(client, PROGRAM).port
    with socket.create_connection(address) as program, suppress(ConnectionResetError):
        program.sendall(b"!")
        program.recv(1)


def measure_runs(rounds: int) -> list[Result]:
    """Measure the first run of a search, and then each kind of run in turns.

    Raises:
        BenchFailed: as `timed`.
    """
    program = Path(__file__).with_name("program.py")
    plan = ServicePlan(run=shlex.join([sys.executable, "-I", "-S", str(program), PORT]))
    scenario = from_program(plan, {"the step": Function(act=use_program)}, {})
    times: dict[str, list[Timed]] = {title: [] for title in RUNS}
    with open_workspace() as workspace:
        backend = backend_for(scenario, workspace)
        clean, first_time = timed(backend, FirstRun())
        for _ in range(rounds):
            for title, planned in RUNS.items():
                kind: RunKind = CleanRun(clean=clean)
                if planned is not None:
                    kind = Survey(
                        clean=clean, target=Target(planned, FAULTS[read_fault(planned.fault)])
                    )
                times[title].append(timed(backend, kind)[1])
    first = result_of("first run of a search", [first_time], None)
    return [first, *(result_of(*each, RUN_MS_MAX) for each in times.items())]


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the measurement from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tests.bench.explore.one_run",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--no-kubernetes", action="store_true")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args(arguments)
    if options.rounds < 1:
        parser.error("--rounds must be positive")
    try:
        results = measure_runs(options.rounds)
        results += [] if options.no_kubernetes else measure_kubernetes(options.rounds)
    except NoProgram as error:
        print(f"bench: skipping Kubernetes: {error}", file=sys.stderr)
    except (BenchFailed, ClusterError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    if options.json:
        print(msgspec.json.encode({"schema": SCHEMA, "rows": results}).decode())
    else:
        print(f"{'conclave explore':<28} {'runs':>4} {'p50':>10} {'p90':>10} {'overhead, p50':>14}")
        print("\n".join(result.line() for result in results))
    return 0


if __name__ == "__main__":
    sys.exit(main())
