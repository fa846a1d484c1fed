"""The report of a search whose runs have scripted results."""

import pytest

from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.model.result import FaultResult, Injection, Retry, Symptom
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.planned_run import read_name
from conclave.tools.explore.report.notes import Notes
from conclave.tools.explore.report.tally import Listener
from conclave.tools.explore.run.kinds import FaultRun
from conclave.tools.explore.search import Search
from tests.tools.explore.recorded import APP, SECRET, record, run_of, scenario_of

PUT = record(5, "put", "a")
FAILS = Symptom("fails", "step 1 fails", output="exit code 1")
LOST = Choice(faults=["lost"])


@pytest.fixture
def search_of(tmp_path):
    """Clean runs get the fields in `clean`, and the others those in `with_fault`."""

    def create(choice=LOST, *, text=APP, clean=(), runs_max=100, **with_fault):
        left = [None] * runs_max

        def perform(_backend, kind, _control):
            if not left:
                raise KeyboardInterrupt
            left.pop()
            fields = (
                {"kind": FaultResult, "injection": Injection("app", 5, "a"), **with_fault}
                if isinstance(kind, FaultRun)
                else clean
            )
            return run_of(**{"records": [PUT], **dict(fields)})

        backend = backend_for(scenario_of(text + "steps: [exec: a]"), Workspace(tmp_path))
        calm = Machine(tmp_path)
        return Search(backend, choice, lambda name: f"repeat {name}", perform=perform, machine=calm)

    return create


@pytest.mark.parametrize(
    ("script", "exit_code", "reason"),
    [
        ({}, 0, ""),
        ({"symptom": FAILS}, 11, ""),
        ({"clean": {"symptom": FAILS}}, 12, "clean run 1: step 1 fails"),
        ({"clean": {"records": []}}, 12, "no request to etcd was seen"),
        ({"injection": None}, 12, "the fault was not injected: lost at app put a"),
        ({"injection": None, "symptom": FAILS}, 12, "the fault was not tested: lost at app put a"),
        (
            {"choice": Choice(only=[read_name("app put a in step 2")])},
            12,
            "the clean runs do not have 'app put a in step 2'",
        ),
    ],
)
def test_results_decide_the_exit_code(search_of, script, exit_code, reason):
    report = search_of(**script).run()

    assert (report.exit_code, report.reason) == (exit_code, reason)


@pytest.mark.parametrize("only", [[], ["lost at app put a"]])
@pytest.mark.parametrize("symptom", [FAILS, Symptom("unknown", "the proxy exited", ())])
def test_search_without_any_injected_fault_is_inconclusive(search_of, symptom, only):
    choice = Choice(only=[read_name(it) for it in only])

    assert search_of(choice=choice, injection=None, symptom=symptom).run().exit_code == 12


def test_flaky_run_has_the_command_that_repeats_it(search_of):
    (row,) = search_of(injection=None, symptom=FAILS).run().runs

    assert (row.outcome, row.note.splitlines()[1]) == ("flaky", "repeat lost at app put a")


def test_runs_after_the_time_limit_are_not_started(search_of):
    report = search_of(Choice(faults=["lost", "delay"])).run(for_s=0)

    assert ([row.outcome for row in report.runs], report.exit_code) == (["passed", "left"], 0)


@pytest.mark.parametrize(("runs_max", "outcomes"), [(3, "left left"), (5, "suspect left")])
def test_interrupted_search_lists_its_suspects(search_of, runs_max, outcomes):
    search = search_of(Choice(faults=["lost", "delay"]), runs_max=runs_max, symptom=FAILS)

    with pytest.raises(KeyboardInterrupt):
        search.run()

    assert [row.outcome for row in search.report.runs] == outcomes.split()
    assert (search.report.exit_code, len(search.report.findings)) == (130, 0)


@pytest.mark.parametrize(
    ("script", "note"),
    [
        ({"retries": [Retry(1, "exit code 1: stock is 4")]}, "after: exit code 1: stock is 4"),
        ({"retries": [Retry(1, "exit code 1")]}, "make it a failure with --fail-on TEXT"),
        ({"two_leaders_ms": {"app": 800}}, "two leaders (split brain) in 1 run, for 800 ms"),
        ({"two_leaders_ms": {"app": 800}}, "'budget: {two_leaders_max: 0ms}'"),
        ({"records": [record(6, "http", "/exec", undecoded=True)]}, "could not be decoded"),
        ({"clean": {"records": [PUT, record(6, "dropped")]}}, "the trace of app is incomplete"),
        (
            {
                "clean": {
                    "records": [
                        PUT,
                        record(6, "connect", protocol="http", connection=2, outcome="error"),
                    ]
                }
            },
            "could not be decoded",
        ),
        ({"choice": Choice(faults=["lost", "gap"])}, "no run has the fault 'gap'"),
        (
            {"choice": Choice(faults=["lost"], only=[read_name("delay at app put a")])},
            "'delay at app put a' is left out",
        ),
        ({"text": APP + "seed: 1\nhold_fresh: 1s\n"}, "does not use seed, hold_fresh"),
        ({"text": APP + "always: [heal]\n"}, "does not use 'heal' in always"),
    ],
)
def test_report_notes_what_a_pass_does_not_show(search_of, script, note):
    assert note in "\n".join(search_of(**script).run().notes)


def test_overlap_that_clean_runs_have_too_is_not_noted(search_of):
    overlap = {"two_leaders_ms": {"app": 200}}

    assert search_of(clean=overlap, **overlap).run().notes == ()


def test_output_of_a_retried_step_has_no_secret(search_of):
    text = "services: {app: {run: './app ${TOKEN}'}}\n"

    report = search_of(text=text, retries=[Retry(1, SECRET)]).run()

    assert report.runs[0].retries == (Retry(1, "${TOKEN}"),)
    assert SECRET not in repr(report)


@pytest.mark.parametrize(
    ("output", "is_minor"),
    [
        ("exit code 7: curl: (7) Failed to connect to 127.0.0.1 port 1 after 0 ms", True),
        ("exit code 52: curl: (52) Empty reply from server", True),
        ("exit code 22: curl: (22) The requested URL returned error: 503", True),
        ("exit code 1: dial tcp 127.0.0.1:1: connect: connection refused\nexit status 1", True),
        ("exit code 1: Error: connect ECONNREFUSED\n    at a (b:1)\n}\n\nNode.js v20.1.0", True),
        ("URLError: [Errno 111] Connection refused\nURLError at test.py:3: urlopen(url)", True),
        ("exit code 1: connection refused, trying again\nstock is 4", False),
        ("exit code 22: curl: (22) The requested URL returned error: 404", False),
        ("exit code 1: stock is 503", False),
    ],
)
def test_retry_is_a_minor_note_if_the_fault_explains_its_error(search_of, output, is_minor):
    report = search_of(retries=[Retry(1, output)]).run()

    assert "passed only when retried" in report.notes[0]
    assert report.main_notes == ([] if is_minor else list(report.notes))


@pytest.mark.parametrize(("step", "hint"), [(0, "make 'setup' succeed"), (1, "'ready' check")])
def test_hint_suggests_a_ready_check_only_after_setup(search_of, step, hint):
    report = search_of(clean={"symptom": Symptom("fails", "it fails", step=step)}).run()

    assert hint in report.hint
    assert ("ready" in report.hint) == ("ready" in hint)


def test_fields_that_a_stand_in_lacks_are_a_minor_note(tmp_path):
    notes = Notes(backend_for(scenario_of(APP + "steps: [exec: a]"), Workspace(tmp_path)), LOST)
    notes.add("Deployment shop: these fields are not imitated: securityContext")
    notes.add("Deployment shop: the variable A is ignored")

    assert [each.is_minor for each in notes.collected(run_of([PUT]))] == [True, False]


WEAK = Symptom("objects", "Db a has a wrong status.x", output="wrong Db a status.x", is_weak=True)


class Heard(Listener):
    def __init__(self):
        self.words = []

    def suspected(self, suspect):
        self.words.append("suspect")

    def withdrawn(self, suspect, reason):
        self.words.append(f"withdrawn: {reason}")

    def found(self, finding):
        self.words.append("found")

    def overruns(self, text):
        self.words.append(text)


@pytest.fixture
def heard_of(tmp_path):
    """The runs with a fault get these symptoms in turn, and then the last one."""

    def search(*symptoms, faults=("lost",), **options):
        left, heard = list(symptoms), Heard()

        def perform(_backend, kind, _control):
            if not isinstance(kind, FaultRun):
                return run_of([PUT])
            symptom = left.pop(0) if left[1:] else left[0]
            return run_of(
                [PUT], kind=FaultResult, injection=Injection("app", 5, "a"), symptom=symptom
            )

        backend = backend_for(scenario_of(APP + "steps: [exec: a]"), Workspace(tmp_path))
        search = Search(backend, Choice(faults=faults), str, heard, perform, Machine(tmp_path))
        return search.run(**options), heard.words

    return search


def test_suspect_that_does_not_hold_is_withdrawn(heard_of):
    _, words = heard_of(FAILS, None)

    assert words == [
        "suspect",
        "withdrawn: the failure did not repeat, or occurs without the fault too",
    ]


def test_suspects_with_one_subject_are_shown_as_one(heard_of):
    other = WEAK._replace(output="wrong Db a status.y")

    _, words = heard_of(WEAK, WEAK, other, faults=["crash", "lost", "reject"])

    assert words.count("suspect") == 1


def test_search_says_that_it_confirms_a_strong_suspect_after_the_limit(heard_of):
    report, words = heard_of(FAILS, faults=["crash", "lost"], for_s=0)

    overrun = "the time is up, but the search goes on to confirm 'crash at app put a'"
    assert words[-3:] == ["suspect", overrun, "found"]
    assert overrun in report.notes


def test_weak_suspect_that_the_limit_leaves_unconfirmed_is_not_a_pass(heard_of):
    report, _ = heard_of(WEAK, faults=["crash", "lost"], for_s=0)

    assert (report.exit_code, report.hint) == (12, "crash at app put a")
    assert [row.outcome for row in report.runs] == ["suspect", "left", "left"]


def test_jobs_confirm_a_finding_and_complete_the_survey(search_of):
    choice = Choice(faults=["crash", "lost", "reject"])

    report = search_of(choice, text=APP + "jobs: 3\n", symptom=FAILS).run()

    assert (len(report.findings), report.count("failed")) == (1, len(report.runs))
    assert report.jobs > 1
