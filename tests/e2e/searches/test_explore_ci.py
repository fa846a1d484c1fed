"""The guide's bank in CI: accepted findings, regression tests, --resume and the workflow."""

import json
import re
import shutil
import sys
import time
from contextlib import closing

import pytest
import yaml

from tests.support.conclave_process import ConclaveHome
from tests.support.guide import ROOT
from tests.support.terminal import COLUMNS, Terminal

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed"),
]

SEARCH_S = 300
CRASHES = "conclave explore bank.yaml --faults crash"
ONE_TRANSACTION = """\
    pairs = [(b"bank/a", b"%d" % (a - 10)), (b"bank/b", b"%d" % (b + 10))]
    puts = [{"key": b64encode(k).decode(), "value": b64encode(v).decode()} for k, v in pairs]
    body = json.dumps({"success": [{"request_put": each} for each in puts]})
    urlopen(f"http://{ETCD}/v3/kv/txn", body.encode(), timeout=5).close()
"""


class Checkout:
    def __init__(self, home, path):
        self._home = home
        self.path = shutil.copytree(ROOT / "docs/guide/examples/bank", path)
        self._shorten_failures()

    def _shorten_failures(self):
        """Unlike the step's timeout, `recovery` does not apply to the clean runs."""
        scenario = yaml.safe_load(self.read("bank.yaml")) | {"recovery": "2s"}
        del scenario["steps"][1]["expect"]["timeout"]
        scenario["services"]["bank"]["ready"]["timeout"] = "1m"
        (self.path / "bank.yaml").write_text(yaml.safe_dump(scenario))

    def start(self, command):
        summary = "export GITHUB_STEP_SUMMARY=summary.md GITHUB_WORKSPACE=$PWD"
        return self._home.start_shell(f"cd {self.path}; {summary}; exec {command}")

    def on_terminal(self, command):
        environment = self._home.environment | {"NO_COLOR": "1", "COLUMNS": str(COLUMNS)}
        environment["PATH"] = f"{sys.prefix}/bin:{environment['PATH']}"
        return Terminal(f"cd {self.path}; {command}", command=("sh", "-c"), environment=environment)

    def run(self, command, code):
        process = self.start(command)
        output, errors = process.communicate(timeout=SEARCH_S)
        assert process.returncode == code, f"{command}\n{output}\n{errors}"
        return output

    def read(self, name):
        return (self.path / name).read_text()

    def fix(self):
        fixed = re.sub(r'(    call\("put".*\n)+', ONE_TRANSACTION, self.read("bank.py"))
        (self.path / "bank.py").write_text(fixed)


@pytest.fixture
def checkout(tmp_path):
    home = ConclaveHome(tmp_path)
    yield lambda name="bank": Checkout(home, tmp_path / name)
    home.close()


@pytest.fixture(scope="module")
def searched(tmp_path_factory):
    """A checkout after a search of all crashes, with `whole.txt` and `whole.json`."""
    with closing(ConclaveHome(tmp_path_factory.mktemp("searched"))) as home:
        bank = Checkout(home, home.directory / "bank")
        bank.run(f"{CRASHES} -v --report whole.json > whole.txt", 11)
    return bank


def commands_in(output):
    """Return the command that repeats a finding, and that of its regression test."""
    return re.findall(r"^  (conclave explore .*)", output, re.MULTILINE)


@pytest.mark.long
def test_finding_is_accepted_fixed_and_kept_as_a_regression_test(checkout, searched):
    bank = checkout()
    scenario = bank.read("bank.yaml")
    found = searched.read("whole.txt")
    one_run, regression = commands_in(found)

    (bank.path / "bank.yaml").write_text(scenario + re.search(r"accept:\n( .*\n)+", found)[0])
    accepted = bank.run(CRASHES, 0)
    assert "ACCEPTED  step 2 fails: exit code 1 (known bug" in accepted
    assert "OBSOLETE" not in accepted

    bank.fix()
    assert "OBSOLETE  remove this entry" in bank.run(CRASHES, 0)

    (bank.path / "bank.yaml").write_text(scenario)
    assert re.search(r"covered: 4 of \d+ runs, 4 passed", bank.run(regression, 0))
    assert "covered: 2 of " in bank.run("conclave explore bank.yaml --only 'crash on bank/b'", 0)
    bank.run(one_run, 12)


@pytest.mark.long
def test_whole_search_fits_one_screen(checkout):
    """A pipe has more columns than this terminal, and so no more lines."""
    command = "exec conclave explore bank.yaml"
    terminal = checkout().on_terminal(command)

    lines = terminal.read_screen(SEARCH_S)

    assert terminal.close() == 11, lines
    assert len(lines) <= 30, "\n".join(lines)
    assert max(map(len, lines)) <= COLUMNS
    assert [line.split()[0] for line in lines[1:3]] == ["SUSPECT", "FOUND"]
    assert sum("(never: put bank/b)" in line for line in lines) == 1


@pytest.mark.long
def test_killed_search_resumes_with_the_same_findings(checkout, searched):
    bank = checkout()
    command = f"{CRASHES} --report it.json --resume it.json"
    with bank.start(command) as search:
        outcomes = []
        while not {"passed", "failed"} <= set(outcomes):
            assert search.poll() is None
            if (bank.path / "it.json").exists():
                outcomes = [row["outcome"] for row in json.loads(bank.read("it.json"))["runs"]]
            time.sleep(0.01)
        search.kill()
    assert "left" in outcomes

    output = bank.run(f"{command} -v", 11)

    whole, resumed = json.loads(searched.read("whole.json")), json.loads(bank.read("it.json"))
    for key, fields in {"findings": ("title", "run", "also"), "runs": ("name", "outcome")}.items():
        for field in fields:
            assert [it[field] for it in resumed[key]] == [it[field] for it in whole[key]]
    assert re.search(r"taken over from \d{4}-\d\d-\d\d; no change of the program", output)


def command_of(job, shard=0):
    """The job's search. Two faults keep it short."""
    page = (ROOT / "docs/guide/explore-ci.md").read_text()
    steps = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)[-1])["jobs"][job][
        "steps"
    ]
    (command,) = (it["run"] for it in steps if it.get("run", "").startswith("conclave"))
    return command.replace("${{ matrix.shard }}", str(shard)) + " --faults crash,lost"


def test_workflow_annotates_a_pull_request_whose_regression_test_fails(checkout, searched):
    bank = checkout()
    _, regression = commands_in(searched.read("whole.txt"))
    selection = regression.removeprefix("conclave explore bank.yaml")

    output = bank.run(command_of("short") + selection, 11)

    assert "\n::error file=bank.yaml,title=step 2 fails if bank crashes" in output
    assert "### step 2 fails if bank crashes" in bank.read("summary.md")


@pytest.mark.long
def test_workflow_merges_its_shards(checkout):
    merge = checkout()
    merge.fix()
    for number in (1, 2):
        shard = checkout(f"shard-{number}")
        shard.fix()
        shard.run(command_of("shard", number), 0)
        shutil.copy(shard.path / f"shard-{number}.json", merge.path)

    merge.run(command_of("merge"), 0)

    assert "5 passed, 0 flaky, 0 not reached; 5 taken over;" in merge.read("summary.md")
    assert "no change of the program was seen" in merge.read("explore.html")
