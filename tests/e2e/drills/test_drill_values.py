"""Reports have the values of a cluster only if it was created for the run, or on request."""

import gzip
import os
import re
import shutil
import sys

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import ConclaveHome

pytestmark = pytest.mark.e2e

VALUES = {
    "traced": "Zq7vK2pXw9Lm4Rt8",
    "long": f"{'x ' * 30}Hb3nV8cYe5Ju1Ds6",
    "of-step": "Tf9kP4aQz7Wr2Gx5",
    "of-probe": "Mw6yC1oLb8Ni3Ev7",
}
READ = """
import base64, json, os, sys, urllib.request

url = f"http://{os.environ['ETCDCTL_ENDPOINTS'].split(',')[0]}/v3/kv/range"
for key in sys.argv[1:]:
    body = json.dumps({"key": base64.b64encode(key.encode()).decode()}).encode()
    (pair,) = json.load(urllib.request.urlopen(url, body))["kvs"]
    print(base64.b64decode(pair["value"]).decode())
"""
LIGHT = """
workload: {writers: 1, rate: 20/s, timeout: 5s}
steady: {for: 250ms, operations_min: 1/s, patience: 1m}
"""
CARELESS = """
services:
  app:
    run: until test -e broken; do sleep 0.1; done; python read.py traced long; exit 3
  watched:
    run: sleep 600
    probe: {command: "! test -e broken || ! python read.py of-probe >&2", every: 1s, timeout: 30s}
recovery: 1s
steps:
  - exec: python read.py of-step; touch broken
  - wait: {until: service app=down, timeout: 50s}
  - expect: {command: conclave events | grep -q service.unavailable, timeout: 50s}
"""
HIDDEN = r"\(16 bytes, hash \w{8}\)"


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    home = ConclaveHome(tmp_path_factory.mktemp("values"))
    path = f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
    home.environment |= {"PATH": path, "GITHUB_STEP_SUMMARY": "out/summary.md"}
    home.done("up", "1", "--ports", "auto")
    for key, value in VALUES.items():
        home.done("kv", "put", key, value)
    home.done("snapshot", "save", "real.db")
    (home.directory / "read.py").write_text(READ)
    yield home
    home.close()


def drilled(home, text, *options):
    """Run a drill, and return all that it prints and exports."""
    out = home.directory / "out"
    shutil.rmtree(out, ignore_errors=True)
    out.mkdir()
    (home.directory / "broken").unlink(missing_ok=True)
    (home.directory / "it.yaml").write_text(LIGHT + text)
    ran = home("drill", "run", "it.yaml", "--report-dir", "out", *options)
    home("drill", "report", "--junit", "out/junit.xml", "--github", "out")
    files = [path for path in out.rglob("*") if path.is_file()]
    contents = ((gzip.decompress if it.suffix == ".gz" else bytes)(it.read_bytes()) for it in files)
    return ran.stdout + ran.stderr + b"".join(contents).decode()


def shown_in(text):
    return [key for key, value in VALUES.items() if value[-16:] in text]


def test_report_of_the_running_cluster_has_no_value(home):
    everything = drilled(home, CARELESS)

    assert "<testsuite" in everything
    assert re.search(f"range traced → {HIDDEN}", everything)
    assert shown_in(everything) == []


def test_value_of_the_history_is_hidden(home):
    home.done("compact")
    revision = home.document("kv", "put", "changed", old := "Zq81xKpLm93TTa")["header"]["revision"]
    home.done("kv", "put", "changed", "new")

    everything = drilled(home, f"steps: [exec: conclave kv get changed --rev {revision}; exit 1]")

    assert "(hidden)" in everything
    assert old not in everything


@pytest.mark.long
def test_option_shows_the_values(home):
    assert shown_in(drilled(home, CARELESS, "--show-values")) == list(VALUES)


@pytest.mark.long
@pytest.mark.parametrize(
    "start",
    [
        "cluster: {nodes: 1, settings: {from-snapshot: real.db}}",
        "cluster: {}\nsetup: [conclave snapshot restore real.db --yes, python read.py long]",
    ],
)
def test_copy_of_real_data_shows_no_value(home, start):
    everything = drilled(home, CARELESS + start)

    assert re.search(HIDDEN, everything)
    assert shown_in(everything) == []


@pytest.mark.long
def test_value_that_only_the_trace_has_seen_is_hidden_in_the_log(home):
    brief = "Kd2sX7gNq4Bh9Vc3"
    (home.directory / "brief").write_text(brief)
    uses = "conclave kv put brief $(cat brief); python read.py brief; conclave kv del brief"
    service = f"{{run: 'until test -e broken; do sleep 0.1; done; {uses}; exit 3'}}"
    steps = "[{exec: touch broken}, {wait: {until: service app=down, timeout: 50s}}]"

    everything = drilled(home, f"services: {{app: {service}}}\nrecovery: 1s\nsteps: {steps}")

    assert ("(hidden)" in everything, brief in everything) == (True, False)


@pytest.mark.long
def test_service_that_cannot_start_shows_no_value(home):
    service = "{run: python read.py traced; exit 3, ready: {command: 'false'}}"

    everything = drilled(home, f"services: {{app: {service}}}\nsteps: [heal]")

    assert ("(hidden)" in everything, shown_in(everything)) == (True, [])


@pytest.mark.parametrize(
    ("options", "pattern"),
    [
        ("-c default", HIDDEN),
        ("-c default --show-values", VALUES["traced"]),
        pytest.param("-n 1 --from-snapshot real.db", HIDDEN, marks=pytest.mark.long),
    ],
)
def test_trace_of_a_command_follows_the_same_rule(home, options, pattern):
    ran = home("run", *options.split(), "--trace", "python", "read.py", "traced")

    assert re.search(pattern, ran.stderr), ran.stderr
    assert bool(shown_in(ran.stderr)) == (pattern != HIDDEN)


def test_own_trace_keeps_its_values(home):
    home.done("run", "-c", "default", "--trace", "python", "read.py", "traced")

    assert VALUES["traced"] in home.done("trace", "cmd")


def test_search_of_a_snapshot_needs_the_option(home):
    scenario = "services: {app: {run: sleep 600}}\nsteps: [{exec: 'true'}]\n"
    settings = "cluster: {nodes: 1, settings: {from-snapshot: real.db}}"
    (home.directory / "search.yaml").write_text(scenario + settings)

    ran = home("explore", "search.yaml")

    assert (ran.returncode, "add --show-values" in ran.stderr) == (Exit.USAGE, True)
