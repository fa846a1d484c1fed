"""Drafts a scenario from the steps that succeed with the running operator.

Only its webhooks and its CRDs' rules know which changes are valid.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from math import inf
from textwrap import indent
from typing import Any, Final

import msgspec
import yaml

from conclave.cluster.model.errors import BadRequest, StartFailed, WaitTimeout
from conclave.cluster.model.hints import Hint
from conclave.tools.explore.backend.kube.control_plane import new_kube
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.model.progress import Fix
from conclave.tools.explore.model.scenario import ONE_NODE
from conclave.tools.explore.scaffold.project import Project, Sample
from conclave.tools.explore.scaffold.steps import (
    create_command,
    delete_command,
    proposed_changes,
    storage_class_command,
)
from conclave.tools.kube.manifests.documents import of_kind
from conclave.tools.kube.stand_in.report import read_report
from conclave.tools.scenario.errors import ExecFailed
from conclave.tools.scenario.plan.drill import Drill, KubernetesPlan
from conclave.tools.scenario.plan.service import ServicePlan, settings_of
from conclave.tools.scenario.run.cluster import cluster_config
from conclave.tools.scenario.run.cluster_secrets import inherited_credentials
from conclave.tools.scenario.run.environment import exec_variables
from conclave.tools.scenario.run.execute import execute
from conclave.tools.scenario.run.images import images_of
from conclave.tools.scenario.run.kube_programs import require_programs
from conclave.tools.scenario.run.manifests import installing
from conclave.tools.scenario.run.secret import hiding_secrets
from conclave.tools.settings.shell_command import shell_command
from conclave.tools.settings.stand_in import FileOptions

SERVICE: Final = "operator"
STEP_S: Final = 30.0


class Draft:
    """The scenario of one project.

    Args:
        images: the value of that key.
    """

    def __init__(
        self, project: Project, options: FileOptions, images: Mapping[str, str] | None = None
    ) -> None:
        self._project = project
        self._options = options
        self._plane: dict[str, Any] = {"install": list(project.install)}
        if images:
            self._plane["images"] = dict(images)
        self._service = {"run": project.run, "deployment": project.deployment}
        self._service |= msgspec.to_builtins(options)
        self._variables = dict[str, str]()
        """Those of the control plane. Without one, no command is run."""
        self._setup = list[str]()
        self.steps = list[str]()
        self.assumed = list(project.assumed)
        self.notes = list[str]()
        self.fixed = list[str]()

    def try_steps(self) -> None:
        """Find the steps, on a temporary control plane.

        Raises:
            ClusterError: the operator does not start, or no sample can be created.
        """
        plan = KubernetesPlan(images=self._plane.get("images", {}))
        require_programs(plan, None)
        images_of(Drill(name="", steps=(), kubernetes=plan))  # raises if one cannot work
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
            with installing(self._project.manifests, client, self.notes.append):
                self._create_namespaces()
            try:
                client.add_service(settings)
            except (StartFailed, WaitTimeout) as error:
                usual = "check --run and --deployment, or add --no-check and edit the file"
                error.advice = Hint(read_report(client.status(), SERVICE).hint or usual)
                raise
            self.notes += read_report(client.status(), SERVICE).notes
            self._add_steps()

    def guess_steps(self) -> None:
        """Take the first proposal for each step, and start nothing."""
        self.notes += self._project.manifests.notes
        self.assumed.append("each step succeeds")
        self._create_namespaces()
        self._add_steps()

    def with_fix(self, fix: Fix) -> Draft:
        """Return a draft with a fix. It may be this one.

        Raises:
            ClusterError: as `try_steps`.
        """
        match fix.kind:
            case "namespace":
                return self._in_namespace(fix.value)
            case "nodes":
                self._plane["nodes"] = int(fix.value)
                self.fixed.append(f"the pods need different nodes, so there are {fix.value}")
            case "storage-class":
                self._setup.append(storage_class_command(fix.value))
                self.fixed.append(f"'setup' creates the missing storage class {fix.value}")
        return self

    def _in_namespace(self, namespace: str) -> Draft:
        """The steps change, so they are tried again."""
        samples = list[Sample]()
        for sample in self._project.samples:
            is_free = all(each["metadata"]["namespace"] == "default" for each in sample.objects)
            samples.append(sample.moved_to(namespace) if is_free else sample)
        if samples == self._project.samples:
            return self
        project = replace(self._project, samples=samples)
        draft = Draft(project, self._options, self._plane.get("images"))
        draft.try_steps()
        draft.fixed.append(f"the steps use the namespace {namespace}, which the operator watches")
        return draft

    def text(self) -> str:
        """Return the scenario's file."""
        keys: dict[str, Any] = {"kubernetes": self._plane}
        keys |= {"properties": "standard", "faults": "all", "jobs": "auto"}
        if self._setup:
            keys["setup"] = self._setup
        keys["services"] = {SERVICE: self._service}
        head = yaml.safe_dump(keys, sort_keys=False, default_flow_style=None, width=inf)
        steps = yaml.safe_dump([{"exec": each} for each in self.steps], width=inf)
        return f"{head}steps:\n{indent(steps, '  ')}"

    def _create_namespaces(self) -> None:
        objects = [each for sample in self._project.samples for each in sample.objects]
        installed = self._project.manifests.objects
        own = {it["metadata"].get("name") for it in of_kind([*installed, *objects], "Namespace")}
        own |= {"default", "kube-system", *(each["metadata"]["namespace"] for each in installed)}
        for name in sorted({str(each["metadata"]["namespace"]) for each in objects} - own):
            command = f"kubectl create namespace {shlex.quote(name)}"
            if self._try_command(command) is None:
                self._setup.append(command)

    def _add_steps(self) -> None:
        created = self._create_samples()
        for sample in created:
            for command, text in proposed_changes(sample, self._project.manifests.objects):
                if self._add_if_successful(command) is None:
                    self.assumed.append(text)
                    break
            else:
                self.notes.append(f"{sample.path} is not changed: each attempt was refused")
        for sample in reversed(created):
            if failure := self._add_if_successful(delete_command(sample), create_command(sample)):
                self.notes.append(f"{sample.path} is not deleted and created again: {failure}")

    def _create_samples(self) -> list[Sample]:
        """A sample may need a later one, so each gets a second attempt."""
        created = list[Sample]()
        failures = dict[str, str | None]()
        for sample in 2 * self._project.samples:
            if sample not in created:
                failures[sample.path] = self._add_if_successful(create_command(sample))
                if failures[sample.path] is None:
                    created.append(sample)
        texts = [f"{path} cannot be created: {it}" for path, it in failures.items() if it]
        if not created:
            raise BadRequest(texts[0], hint="correct the sample, or name another with --sample")
        self.notes += texts
        return created

    def _add_if_successful(self, *commands: str) -> str | None:
        """Add steps if all succeed, or else return the failure."""
        for command in commands:
            if failure := self._try_command(command):
                return failure
        self.steps += commands
        return None

    def _try_command(self, command: str) -> str | None:
        """Return its failure, if it has one."""
        if not self._variables:
            return None
        try:
            execute(shell_command(command), self._variables, STEP_S, lambda: False)
        except ExecFailed as error:
            return error.message
        return None
