"""A search with scripted results. The program puts `a/1` in step 1, and `b` in step 2."""

from dataclasses import replace
from math import inf

import pytest

from conclave.tools.explore.backend.etcd import EtcdBackend
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.model.result import CleanResult, FaultResult, Injection
from conclave.tools.explore.plan.choice import read_choice
from conclave.tools.explore.plan.scenario import with_entries
from conclave.tools.explore.report.origin import origin_from
from conclave.tools.explore.report.tally import Listener
from conclave.tools.explore.run.kinds import FaultRun
from conclave.tools.explore.search import Search
from conclave.tools.scenario.secret.hiding import Secrets
from tests.tools.explore.recorded import APP, record, run_of, scenario_of


class Scripted(Listener):
    def __init__(self, directory):
        self._directory = directory
        self.text = APP + "steps: [exec: a, exec: b]\n"
        self.source, self.program = "yaml", "first"
        self.records = [record(5, "put", "a/1"), record(15, "put", "b")]
        self.symptoms, self.unreached = {}, set()
        self.secrets = self.secrets_after_fault = Secrets()

    def __call__(self, *only, faults=("lost",), shard=(1, 1), resume=(), for_s=inf, accept=()):
        self.performed, self.saved = [], []
        scenario = with_entries(replace(scenario_of(self.text), source=self.source), accept)
        return Search(
            EtcdBackend(scenario, Workspace(self._directory)),
            read_choice(only, faults, shard),
            str,
            self,
            self._perform,
            Machine(self._directory),
            origin_from(resume, "scenario", self.program),
        ).run(for_s=for_s)

    def changed(self, report):
        self.saved.append(report)

    def _perform(self, _backend, kind, _control):
        result = FaultResult if isinstance(kind, FaultRun) else CleanResult
        run = run_of(self.records, (0, 10), kind=result, secrets=self.secrets)
        if isinstance(kind, FaultRun) and (name := str(kind.target.planned)) not in self.unreached:
            self.performed.append(name)
            run.secrets |= self.secrets_after_fault
            run.injection, run.symptom = Injection("app", 5), self.symptoms.get(name)
        return run


@pytest.fixture
def scripted(tmp_path):
    return Scripted(tmp_path)
