"""The example of docs/guide/services.md: a drill finds the missing timeout, and shows it mended."""

import shutil
from pathlib import Path
from shlex import quote

import pytest

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.report.archive import load_report
from tests.support.conclave_process import DEADLINE_S, ConclaveHome

pytestmark = pytest.mark.e2e

EXAMPLES = Path(__file__).parents[2] / "docs" / "guide" / "examples"
PATIENT = ("operations_min: 10/s", "patience: 2m, operations_min: 1/s")
FEWER_REQUESTS = ("every: 100ms", "every: 400ms")
"""A service with too small a share of the processor never catches up with its requests."""
AWAIT_LOCK = """
import os, time, urllib.request
while True:
    try:
        urllib.request.urlopen(f"http://127.0.0.1:{os.environ['LOCKD_PORT']}/lock")
        break
    except OSError:
        time.sleep(0.1)
"""


@pytest.fixture
def home(tmp_path):
    shutil.copytree(EXAMPLES, tmp_path, dirs_exist_ok=True)
    home = ConclaveHome(tmp_path)
    yield home
    shutil.rmtree(home.runtime)


def run(home, verdict, *changes):
    """Run the drill, with parts of its file replaced, and return its report."""
    drill = home.directory / "frozen-leader.yaml"
    text = drill.read_text()
    for old, new in (PATIENT, FEWER_REQUESTS, *changes):
        assert old in text
        text = text.replace(old, new)
    drill.write_text(text)
    ran = home.start_shell(
        f"cd {quote(str(home.directory))} && conclave drill run --own frozen-leader.yaml"
    )
    _, errors = ran.communicate(timeout=5 * DEADLINE_S)
    assert ran.returncode == verdict, errors
    (folder,) = (home.directory / "data" / "conclave" / "drills").glob("*-frozen-leader")
    return load_report(folder)


def test_client_without_timeout_hangs_as_long_as_the_leader(home):
    # No load of the machine can excuse an outage if none is allowed.
    report = run(home, Exit.BUDGET, ("unavailable_max: 3s", "unavailable_max: 0s"))

    (pause,) = (each for each in report.injections if each.verb == "pause")
    (lockd,) = report.services
    outage = next(each for each in lockd.outages if each.injection == pause.number)
    assert outage.ended_ms is None or outage.ended_ms > pause.ended_ms - 1_000


def test_client_with_timeout_is_served_while_the_leader_hangs(home):
    (home.directory / "await_lock.py").write_text(AWAIT_LOCK)

    report = run(
        home,
        Exit.DONE,
        ("    budget: {unavailable_max: 3s}\n", ""),
        ("lockd.py {port}", "lockd.py {port} 0.5"),
        ("pause: {nodes: n1, for: 6s}", "pause: n1"),
        ("sleep: 7s", "exec: {command: python await_lock.py, timeout: 3m}"),
    )

    assert [each.verb for each in report.injections][:3] == ["transfer", "pause", "exec"]
