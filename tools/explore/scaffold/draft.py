"""Drafts a scenario from the steps that succeed with the running operator.

Only its webhooks and its CRDs' rules know which changes are valid.
"""

from __future__ import annotations

import os
import shlex
from contextlib import ExitStack
from math import inf
from textwrap import indent
from typing import Final

import msgspec
import yaml

from conclave.cluster.model.errors import BadRequest, StartFailed, WaitTimeout
from conclave.tools.drill.errors import ExecFailed
from conclave.tools.drill.plan.drill import KubernetesPlan
from conclave.tools.drill.plan.service import ServicePlan, settings_of
from conclave.tools.drill.run.cluster import cluster_config
from conclave.tools.drill.run.cluster_secrets import inherited_credentials
from conclave.tools.drill.run.execute import execute
from conclave.tools.drill.run.kubernetes import require_programs
from conclave.tools.drill.run.manifests import installing
from conclave.tools.drill.run.secret import hiding_secrets
from conclave.tools.drill.run.services import exec_variables
from conclave.tools.explore.backend.kube.control_plane import new_kube
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.model.scenario import ONE_NODE
from conclave.tools.explore.scaffold.project import Project, Sample
from conclave.tools.explore.scaffold.steps import changes_of, create_command, delete_command
from conclave.tools.kube.manifests.documents import of_kind
from conclave.tools.kube.stand_in.report import read_report
from conclave.tools.settings.shell_command import shell_command
from conclave.tools.settings.stand_in import FileOptions

SERVICE: Final = "operator"
STEP_S: Final = 30.0


class Draft:
    """The scenario of one project."""

    def __init__(self, project: Project, options: FileOptions) -> None:
        self._project = project
        self._service = {"run": project.run, "deployment": project.deployment}
        self._service |= msgspec.to_builtins(options)
        self._variables = dict[str, str]()
        """Those of the control plane. Without one, no command is run."""
        self._setup = list[str]()
        self.steps = list[str]()
        self.assumed = list(project.assumed)
        self.notes = list[str]()

    def try_steps(self) -> None:
        """Find the steps, on a temporary control plane.

        Raises:
            ClusterError: the operator does not start, or no sample can be created.
        """
        project, plan = self._project, KubernetesPlan()
        require_programs(plan, None)
        with ExitStack() as exits:
            workspace = exits.enter_context(open_workspace())
            workspace.renew()
            own = workspace.kubernetes_variables
            service = msgspec.convert({**self._service, "env": own}, ServicePlan)
            settings = settings_of(SERVICE, service)
            config = cluster_config(ONE_NODE, f"explore-{os.getpid()}-draft")
            client = exits.enter_context(new_kube(config, plan)).cluster.client
            exits.enter_context(hiding_secrets(client, inherited_credentials()))
            self._variables = exec_variables(client.status()) | own
            with installing(project.manifests, client, self.notes.append):
                self._create_namespaces()
            try:
                client.add_service(settings)
            except (StartFailed, WaitTimeout) as error:
                usual = "check --run and --deployment, or add --no-check and edit the file"
                error.hint = read_report(client.status(), SERVICE).hint or usual
                raise
            self.notes += read_report(client.status(), SERVICE).notes
            self._add_steps()

    def guess_steps(self) -> None:
        """Take the first proposal for each step, and start nothing."""
        self.notes += self._project.manifests.notes
        self.assumed.append("each step succeeds")
        self._create_namespaces()
        self._add_steps()

    def text(self) -> str:
        """Return the scenario's file."""
        project = self._project
        keys = {
            "kubernetes": {"install": list(project.install)},
            "faults": "all",
            "jobs": "auto",
            **({"setup": self._setup} if self._setup else {}),
            "services": {SERVICE: self._service},
        }
        head = yaml.safe_dump(keys, sort_keys=False, default_flow_style=None, width=inf)
        steps = yaml.safe_dump([{"exec": each} for each in self.steps], width=inf)
        return f"{head}steps:\n{indent(steps, '  ')}"

    def _create_namespaces(self) -> None:
        objects = [each for sample in self._project.samples for each in sample.objects]
        installed = self._project.manifests.objects
        own = {it["metadata"].get("name") for it in of_kind([*installed, *objects], "Namespace")}
        own |= {"default", "kube-system", *(each["metadata"]["namespace"] for each in installed)}
        for name in sorted({str(each["metadata"]["namespace"]) for each in objects} - own):
            if not self._failure(command := f"kubectl create namespace {shlex.quote(name)}"):
                self._setup.append(command)

    def _add_steps(self) -> None:
        created = self._create_samples()
        for sample in created:
            changes = changes_of(sample, self._project.manifests.objects)
            if change := next((each for each in changes if not self._add(each.command)), None):
                self.assumed.append(change.text)
            else:
                self.notes.append(f"{sample.path} is not changed: each attempt was refused")
        for sample in reversed(created):
            if failure := self._add(delete_command(sample), create_command(sample)):
                self.notes.append(f"{sample.path} is not deleted and created again: {failure}")

    def _create_samples(self) -> list[Sample]:
        """A sample may need a later one, so each gets a second attempt."""
        created, failures = list[Sample](), dict[str, str]()
        for sample in (it for it in 2 * self._project.samples if it not in created):
            failures[sample.path] = self._add(create_command(sample))
            created += [] if failures[sample.path] else [sample]
        texts = [f"{path} cannot be created: {it}" for path, it in failures.items() if it]
        if not created:
            raise BadRequest(texts[0], hint="correct the sample, or name another with --sample")
        self.notes += texts
        return created

    def _add(self, *commands: str) -> str:
        """Add steps if all succeed, or else return the failure."""
        failure = next(filter(None, map(self._failure, commands)), "")
        self.steps += () if failure else commands
        return failure

    def _failure(self, command: str) -> str:
        if not self._variables:
            return ""
        try:
            execute(shell_command(command), self._variables, STEP_S, lambda: False)
        except ExecFailed as error:
            return error.message
        return ""
