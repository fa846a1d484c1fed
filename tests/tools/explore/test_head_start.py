"""With a time limit, a second job tries the fields while the first one completes the clean runs."""

from threading import Event
from uuid import uuid4

import pytest

from tests.support.explored.kube.queue_controller import QueueController
from tests.support.explored_plane import only_finding, outcomes_of, summary_of
from tests.tools.explore.memory_plane import MemoryKube, document_of, search_in_memory
from tests.tools.explore.properties.test_searches import CRD, OWNER, QUEUE, create, resize
from tests.tools.explore.simulated import failure

DEADLINE_S = 30


class Operator:
    """Knows whether a search has changed a field, and whether it had at the end of each step 2."""

    def __init__(self, directory):
        self._directory = directory
        self.is_tried = Event()
        self.was_tried = []

    def awaiting(self, step, most_s=DEADLINE_S):
        """Return a step that first waits until a field is tried."""

        def perform(objects):
            self.was_tried.append(self.is_tried.wait(most_s))
            step(objects)

        return perform

    def search(self, bugs, *steps, controller=QueueController):
        operator = self

        class Watched(controller):
            def _reconcile(self, queue):
                if queue["spec"].get("owner") != "shop":
                    operator.is_tried.set()
                super()._reconcile(queue)

        keys = {"properties": ["updates"], "jobs": 2, "recovery": "1s"}
        return search_in_memory(
            self._directory,
            lambda api: Watched(api, bugs).run(),
            steps,
            setup=[CRD],
            faults=["none"],
            for_s=600,
            **keys,
        )


@pytest.fixture
def operator(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # a file that changes in the working directory counts as shared
    return Operator(tmp_path)


def test_fields_begin_after_the_first_creation(operator):
    report = operator.search("ignores-owner", create, operator.awaiting(resize))

    assert operator.was_tried == [True] * 3
    assert (only_finding(report).run, report.count("left")) == (OWNER, 0)


def test_nothing_counts_if_a_clean_run_fails(operator):
    def fail(_):
        raise failure("no")

    report = operator.search("ignores-owner", create, operator.awaiting(fail))

    assert operator.was_tried[0]
    assert (report.exit_code, report.findings, report.runs) == (12, (), ())


def test_clean_run_that_fails_only_beside_the_fields_is_repeated_alone(operator):
    def fail_once(objects):
        if len(operator.was_tried) == 1:
            raise failure("no")
        resize(objects)

    report = operator.search("", create, operator.awaiting(fail_once))

    assert (report.outcome, report.count("left")) == ("passed", 0), summary_of(report)


def test_results_are_discarded_if_a_later_step_creates_what_the_sample_needs(operator):
    def create_needy(objects):
        objects.create(QUEUE | {"spec": QUEUE["spec"] | {"secretName": "key"}})

    def supply(objects):
        objects.create(document_of("secrets", "key"))
        objects.create(QUEUE | {"metadata": {"name": "other"}})  # the controller looks again

    report = operator.search("ignores-owner", create_needy, operator.awaiting(supply))

    assert operator.was_tried[0]
    assert outcomes_of(report)[OWNER] == "failed", summary_of(report)


def test_program_with_a_fixed_port_gets_no_head_start(operator, monkeypatch):
    monkeypatch.setattr(MemoryKube, "ports", {"port 8080"})

    report = operator.search("", create, operator.awaiting(resize, most_s=0.5))

    assert (operator.was_tried[:3], report.outcome) == ([False] * 3, "passed")


def test_child_with_a_random_name_makes_the_fields_wait_for_its_mask(operator):
    class Naming(QueueController):
        def _ensure_binding(self, queue):
            if "status" not in queue:
                self._api.create("configmaps", {"metadata": {"name": f"log-{uuid4().hex}"}})

    steps = create, operator.awaiting(resize, most_s=0.5)
    report = operator.search("ignores-owner", *steps, controller=Naming)

    assert not operator.was_tried[0]
    assert only_finding(report).run == OWNER
