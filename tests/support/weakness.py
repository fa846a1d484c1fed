"""Services with a planted weakness, their mended twins, and recordings of their drills.

    python -m tests.support.weakness [CASE…]       records the cases again; each takes half a minute

A recording has what the verdict on a service needs, and what a loop outside of conclave saw.
Record on an idle machine.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import pytest
from msgspec.structs import replace

from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.symptom import Trial
from conclave.tools.drill.library.weakness import Subject
from conclave.tools.drill.report.archive import load_report
from conclave.tools.drill.report.document import Outcome, Report
from conclave.tools.drill.run.leases import lock_is_free
from conclave.tools.drill.run.rejudge import RUN
from conclave.tools.drill.run.weakness import subject_of
from tests.support.live_cluster import LiveCluster, running_cluster
from tests.support.outside_loop import LIMIT_S, OutsideLoop

FOLDER = Path(__file__).parent
RECORDED = FOLDER.parent / "tools" / "drill" / "judge" / "testdata"
PYTHON = f"{sys.executable} {FOLDER / 'weak_service.py'} {{port}}"
WORKER = f"{sys.executable} -S {FOLDER / 'elected_worker.py'} {{port}}"
URL = "http://127.0.0.1:{port}/"
GOPATH = Path("/usr/share/gocode")
PROBE = ("--probe", URL, "--probe-timeout", f"{LIMIT_S}s", "--every", "200ms")
LEADS = ("--replicas", "2", "--leads", f"{URL}leader", "--every", "200ms")
WRITES = ("--writes-put", f"curl -sSf {URL}put/{{id}}", "--writes-list", f"curl -sSf {URL}ids")
WRITES += ("--every", "400ms", "--probe-timeout", "5s")
FRESH = ("--fresh", f"canary={URL}value", "--every", "200ms", "--probe-timeout", f"{LIMIT_S}s")


class Case(NamedTuple):
    """A service, the drill for it, and the result that it has to get."""

    fault: str
    found: bool | None
    command: str
    options: tuple[str, ...] = PROBE
    engine: str = "conclave"


def twins(weakness: str, fault: str, *, mended: bool | None = False) -> dict[str, Case]:
    """`mended`: the result of the twin. A probe alone cannot clear it of some weaknesses."""
    command = f"{PYTHON} {weakness}"
    return {
        weakness: Case(fault, True, command),
        f"{weakness}-mended": Case(fault, mended, f"{command} mended"),
        f"{weakness}-etcd": Case(fault, True, command, engine="etcd"),
    }


CASES: Mapping[str, Case] = {
    **twins("endpoint", "kill"),
    **twins("timeout", "pause"),
    **twins("watch", "compaction", mended=None),
    **twins("lease", "lease", mended=None),
    "deaf-leader": Case("lease", True, f"{WORKER} deaf", LEADS),
    "deaf-leader-cut": Case("leader-cut", True, f"{WORKER} deaf", LEADS),
    "steps-down": Case("lease", False, WORKER, LEADS),
    "is-restarted": Case("lease", False, f"{WORKER} exits", (*LEADS, "--restart", "on-failure")),
    "dead-watch": Case("compaction", True, f"{WORKER} watches", FRESH),
    "reads-again": Case("compaction", False, WORKER, FRESH),
    "doubles": Case("answer", True, f"{WORKER} doubles", WRITES),
    "writes-once": Case("answer", False, WORKER, WRITES),
}


class Recorded(msgspec.Struct, frozen=True):
    """One drill of a service."""

    run: Run
    subject: Subject = msgspec.field(name="target")
    lock_is_free: bool
    outside: dict[str, float]
    """What the loop saw, by the names of the report's figures."""
    late_ms: float

    def trial(self, fault: str) -> Trial:
        """Recordings without a trial are those of drills in which a lease was made to expire."""
        return self.run.trial or Trial(fault, self.subject, self.lock_is_free, expiries_ms=(0.0,))


class Drilled(NamedTuple):
    """The result of `conclave drill service`."""

    exit_code: int
    row: dict[str, Any]
    report: Report
    recorded: Recorded


def drill(cluster: LiveCluster, case: Case, allowed_s: float = 5.0) -> Drilled:
    """Add a service, run its drill beside a loop of requests, and remove it."""
    home, ready = cluster.home, ("--ready", URL, "--ready-timeout", "50s")
    added = home.document("service", "add", "web", "--run", case.command, *ready, *case.options)
    assert "port" in added, added
    figure, measure, path = "unavailable_max_ms", OutsideLoop.outage_ms, ""
    if "--leads" in case.options:
        figure, measure, path = "two_leaders_max_ms", OutsideLoop.together_ms, "leader"
    elif "--fresh" in case.options:
        figure, measure = "stale_max_ms", OutsideLoop.unchanged_ms
    urls = [URL.format(**each) + path for each in added.get("replicas", [added])]
    try:
        with OutsideLoop(urls) as loop:
            options = ("--faults", case.fault, "--allowed", f"{allowed_s}s", "--json")
            process = home.start("drill", "service", "web", "--allow-compaction", *options)
            out, err = process.communicate(timeout=300)
        assert "weaknesses" in out, out + err
        (row,) = json.JSONDecoder().raw_decode(out)[0]["weaknesses"]
        assert row["report"], row
        subject = subject_of(cluster.client, "web", 1e3 * allowed_s)
        free = lock_is_free(cluster.client)
    finally:
        home("service", "rm", "web")
    folder = cluster.data / "drills" / row["report"]
    report, run = load_report(folder), msgspec.json.decode((folder / RUN).read_bytes(), type=Run)
    subject = subject._replace(keys=sorted(subject.keys), snapshot="")
    outside = {figure: measure(loop, report)} if report.injections else {}
    return Drilled(
        process.returncode, row, report, Recorded(run, subject, free, outside, loop.late_ms)
    )


def record(name: str) -> None:
    """Run a case on a cluster that loses its leaders as a real etcd does, and keep the run."""
    case = CASES[name]
    up = ("--timeout", "55s", "--engine", case.engine)
    up += ("--leader-loss", "etcd") if case.engine == "conclave" else ()
    with (
        tempfile.TemporaryDirectory() as folder,
        running_cluster(Path(folder), "weak", 3, *up) as c,
    ):
        done = drill(c, case)
    sys.stdout.write(f"{name} {done.row} {done.recorded.outside}\n")
    assert done.report.exit_code not in (Outcome.VOID, Outcome.ABORTED), done.report.reasons
    text = whole_numbers(replace(done.recorded, run=essence(done.recorded.run)))
    RECORDED.mkdir(exist_ok=True)
    (RECORDED / f"{name}.json").write_text(text)


def essence(run: Run) -> Run:
    """Return only what the verdict on a service needs."""
    kept = ("service.", "leader.", "raft.campaign")
    return replace(
        run,
        plan="",
        environment={},
        logs={},
        recording=replace(run.recording, history=""),
        events=tuple(
            {key: value for key, value in each.items() if key not in ("ts", "log", "pid")}
            for each in run.events
            if each["type"].startswith(kept)
        ),
        services=tuple(replace(each, logs={}, lines=()) for each in run.services),
        trial=run.trial and replace(run.trial, subject=run.trial.subject._replace(snapshot="")),
    )


def whole_numbers(recording: object) -> str:
    """Return compact JSON in which times are whole milliseconds."""
    text = msgspec.json.encode(recording)
    rounded = json.loads(text, parse_float=lambda number: round(float(number)))
    return json.dumps(rounded, separators=(",", ":")) + "\n"


def build_go(directory: Path, source: Path = FOLDER / "weak_service.go") -> Path:
    """Build a program in Go, or skip the test. It gets the name of its source."""
    if not shutil.which("go") or not (GOPATH / "src" / "go.etcd.io" / "etcd").exists():
        pytest.skip("needs Debian's golang-go and golang-etcd-server-dev")
    variables = {"GO111MODULE": "off", "GOPATH": str(GOPATH)}
    command = ["go", "build", "-ldflags=-s -w", "-o", directory / source.stem, source]
    subprocess.run(command, env=os.environ | variables, check=True)
    return directory / source.stem


if __name__ == "__main__":
    for each in sys.argv[1:] or CASES:
        record(each)
