"""The examples of docs/guide/promises.md, with the real programs and a loop outside of conclave."""

import shutil
from pathlib import Path
from shlex import quote

import pytest

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.drill.report.archive import load_report
from tests.support.live_cluster import running_cluster
from tests.support.outside_loop import OutsideLoop

pytestmark = pytest.mark.e2e

EXAMPLES = Path(__file__).parents[2] / "docs" / "guide" / "examples"
PATIENT = "steady: {patience: 2m, operations_min: 1/s}\n"
EXACT_MS = 1_000.0


def needs(*programs):
    missing = [each for each in programs if not shutil.which(each)]
    return pytest.mark.skipif(bool(missing), reason=f"needs {', '.join(missing)}")


def run(tmp_path, file, services, url_of):
    """Run an example. Returns its exit code, its report, and the loop that asked its services."""
    shutil.copytree((EXAMPLES / file).parent, tmp_path / "example")
    drill = tmp_path / "example" / Path(file).name
    lines = drill.read_text().splitlines(keepends=True)
    text = PATIENT + "".join(line for line in lines if not line.startswith("steady:"))
    # No load of the machine can excuse stale data if none is allowed.
    drill.write_text(text.replace("stale_max: 4s", "stale_max: 0s"))
    with running_cluster(tmp_path, "guide", 3, "--timeout", "55s", "--leader-loss", "etcd") as c:
        ran = c.home.start_shell(
            f"cd {quote(str(drill.parent))} && conclave drill run {drill.name}"
        )
        c.await_true(lambda: len(c.status()["services"]) == services, "the services")
        with OutsideLoop([url_of(row) for row in c.status()["services"]]) as loop:
            output = "".join(ran.communicate(timeout=300))
        folders = list((c.data / "drills").glob(f"*-{drill.stem}"))
        assert folders, output
        return ran.returncode, load_report(folders[0]), loop


@pytest.mark.quiet
@needs("patroni", "psql")
def test_patroni_loses_writes_when_its_primary_is_cut_off(tmp_path):
    def url_of(row):
        return f"http://127.0.0.1:{row['ports']['api']['listen']}/primary"

    code, report, loop = run(tmp_path, "patroni/failover.yaml", 2, url_of)

    (db,) = report.services
    assert (code, report.warnings) == (Exit.VIOLATED, ()), report.reasons
    assert db.writes.lost
    assert not db.writes.doubled
    assert db.two_leaders_max_ms == loop.together_ms(report) == 0
    assert db.no_leader_max_ms == pytest.approx(loop.outage_ms(report), abs=EXACT_MS + loop.late_ms)
    assert any("demoting self because" in line for span in db.spans for line in span.log)


@needs("traefik")
def test_traefik_serves_old_routes_while_its_member_has_no_leader(tmp_path):
    def url_of(row):
        return f"http://127.0.0.1:{row['port']}/canary"

    code, report, loop = run(tmp_path, "traefik/stale-routes.yaml", 1, url_of)

    (gate,) = report.services
    assert [line.name for line in report.budget if not line.kept] == ["gate.stale_max"]
    assert code == Exit.BUDGET, report.reasons
    assert gate.stale_max_ms > 4_000
    assert loop.unchanged_ms(report) > 4_000
