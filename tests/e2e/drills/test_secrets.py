"""No output of a search, a drill or a trace has eight consecutive characters of a secret."""

import json
import shlex
import shutil
import sys
from base64 import b64encode

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support import careless_program
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH
from tests.support.planted import PLANTED as VARIABLES
from tests.support.planted import leaks, planted

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(900)]

IN_SECRET = {f"data.{name}": value for name, value in planted(1).items()}
CARELESS = shlex.join([sys.executable, careless_program.__file__])
SERVICE = {"env": {name: f"${{{name}}}" for name in VARIABLES}}
OPERATOR = SERVICE | {
    "run": f"rm -f $TMPDIR/ready; {CARELESS} operate",
    "ready": {"command": "test -e $TMPDIR/ready", "timeout": "2m"},
}
SETUP = [
    "kubectl create --filename secret.json",
    "kubectl create configmap settings",
    {"expect": {"command": "kubectl get serviceaccount default", "timeout": "2m"}},
]
REPORTS = ["--github", "--junit", "out/r.xml", "--html", "out/r.html", "--report", "out/r.json"]
DEADLINE_S = 600.0


@pytest.fixture
def home(tmp_path):
    home = ConclaveHome(tmp_path)
    home.environment |= VARIABLES | {
        "PATH": SEARCH_PATH,
        "HOME": str(tmp_path),
        "PLANTED": " ".join(VARIABLES),
        "LEARNED": str(tmp_path / "learned"),
        "GITHUB_STEP_SUMMARY": str(tmp_path / "out" / "summary.md"),
    }
    data = {key: b64encode(value.encode()).decode() for key, value in IN_SECRET.items()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "data": data}
    (tmp_path / "secret.json").write_text(json.dumps(secret))
    (tmp_path / "learned").touch()
    (tmp_path / "out").mkdir()
    yield home
    home.close()


def run(home, exit_code, *arguments):
    """Run conclave, and add what it prints to the outputs."""
    process = home.start(*arguments)
    printed = "".join(process.communicate(timeout=DEADLINE_S))
    with open(home.directory / "out" / "terminal.txt", "a") as file:
        file.write(printed)
    assert process.returncode == exit_code, printed
    return printed


def search_on_kubernetes(home):
    scenario = {
        "kubernetes": True,
        "recovery": "1s",
        "setup": SETUP,
        "services": {"op": OPERATOR},
        "steps": [{"exec": "kubectl label configmap settings step=1 --overwrite"}],
    }
    (home.directory / "s.json").write_text(json.dumps(scenario))
    only = "--only=down at op step 1"
    printed = run(home, Exit.VIOLATED, "explore", "s.json", "-v", only, *REPORTS)
    assert "MASK" in printed
    assert 'data.after-1 is "recovered ..... ${DSN} recovered"' in printed


def search_on_etcd(home):
    scenario = {
        "recovery": "1s",
        "services": {"app": SERVICE | {"run": f"{CARELESS} put && touch $TMPDIR/done; sleep 600"}},
        "steps": [{"expect": f"test -e $TMPDIR/done || {{ {CARELESS} show; }}"}],
    }
    (home.directory / "s.json").write_text(json.dumps(scenario))
    run(home, Exit.DONE, "explore", "s.json", "--list")
    only = "crash at app put first"
    assert "${DSN}" in run(home, Exit.VIOLATED, "explore", "s.json", "--only", only, *REPORTS)


def drill(home):
    refused = 'kubectl patch secret db --patch \'{"type": "${DSN}"}\''
    plan = {
        "kubernetes": True,
        "cluster": {"nodes": 1},
        "setup": [*SETUP, "kubectl get secret db --output 'jsonpath={.data}'"],
        "services": {
            "op": OPERATOR | {"probe": {"command": f"test ! -e failing || {CARELESS} show >&2"}},
            "app": SERVICE | {"run": f"{CARELESS} put; sleep 600"},
            # A trace does not know variables, so this service uses them only as intended.
            "careful": {"run": f"kubectl replace --filename secret.json; {refused}; sleep 600"},
        },
        "workload": {"writers": 1, "rate": "20/s"},
        "steady": {"for": "500ms", "operations_min": "1/s", "patience": "2m"},
        "steps": [
            {"restart": "op"},
            {"exec": "touch failing"},
            {
                "expect": {
                    "command": "conclave trace careful > out/trace.txt && grep 422 out/trace.txt",
                    "timeout": "2m",
                }
            },
            {"exec": "conclave trace careful --json > out/trace.json"},
            {"exec": {"command": f"{CARELESS} print", "allow_failure": True, "timeout": "2m"}},
            {"exec": {"command": f"{CARELESS} print", "timeout": "2m"}},
        ],
        "always": [{"exec": "rm -f failing"}],
    }
    (home.directory / "d.json").write_text(json.dumps(plan))
    assert "(hidden)" in run(home, Exit.VIOLATED, "drill", "run", "d.json", "--report-dir", "out")
    (folder,) = (home.directory / "out").glob("*-d")
    assert "${DSN}" in (folder / "trace.jsonl").read_text()
    run(home, Exit.DONE, "drill", "report", str(folder), "--junit", "out/r.xml", "--github")


def trace(home):
    home.done("up", "1", "--ports", "auto", "--bcrypt-cost", "4")
    script = f'eval "$(conclave env --trace admin)" && {CARELESS} log-in'
    assert home.shell(script).returncode == 0
    assert "authenticate" in run(home, Exit.DONE, "trace", "admin")
    run(home, Exit.DONE, "trace", "admin", "--json")
    (file,) = home.directory.glob("data/**/admin/trace.jsonl")
    shutil.copy(file, home.directory / "out")
    put = shlex.join(home.command("kv", "put"))
    copy = f'{put} "users/$HEX_TOKEN" "$DB_PASSWORD" && {put} url "etcd://$HEX_TOKEN"'
    options = "-n", "1", "--ports", "auto", "--trace"
    assert "users/(hidden)" in run(home, Exit.DONE, "run", *options, "--", "sh", "-c", copy)


@pytest.mark.parametrize(
    "produce",
    [
        pytest.param(search_on_kubernetes, marks=[NEEDS_ALL, pytest.mark.long]),
        pytest.param(search_on_etcd, marks=pytest.mark.long),
        pytest.param(drill, marks=[NEEDS_ALL, pytest.mark.long]),
        trace,
    ],
)
def test_no_output_has_a_part_of_a_secret(home, produce):
    produce(home)

    learned = (home.directory / "learned").read_text().split()
    secrets = VARIABLES | IN_SECRET | {each: each for each in learned}
    outputs = [path for path in (home.directory / "out").rglob("*") if path.is_file()]
    found = {path.name: leaks(path.read_text(errors="replace"), secrets) for path in outputs}
    assert len(outputs) > 1
    assert {name: parts for name, parts in found.items() if parts} == {}
