"""Reads a target file for `conclave connect`: the access, the names, and how to restart members."""

from __future__ import annotations

import os
from pathlib import Path

import click
from msgspec.structs import replace

from conclave.cluster.engine.external.description import ExternalCluster, endpoint_of
from conclave.cluster.process.attendant import Outside
from conclave.tools.cli.external.access import VARIABLES, Options, reached_at
from conclave.tools.drill.target.commands import commands_of, shell_of, start_timeout_s
from conclave.tools.drill.target.file import load_target
from conclave.tools.drill.target.survey import client_files, login_of
from conclave.tools.drill.target.trial import Trial, try_commands
from conclave.transport.tls import ClientFiles


class TargetFile:
    """The file of `--target`. Raises as `load_target`."""

    def __init__(self, options: Options) -> None:
        if any(options[name] for name in (*VARIABLES, "password", "password_file")):
            raise click.UsageError("the target file has the endpoints, certificates and user")
        path = os.path.abspath(options["target"])
        self._target = target = load_target(Path(path))
        urls = {name: str(member.endpoint) for name, member in target.members.items()}
        files = client_files(target)
        self._names = {endpoint_of(url, secure=bool(files)): name for name, url in urls.items()}
        user, self.password = login_of(target) or ("", "")
        cluster = reached_at(urls.values(), files or ClientFiles(), options)
        self.cluster = replace(cluster, user=user, target_file=path)

    def with_names(self, cluster: ExternalCluster) -> ExternalCluster:
        """Give the members their names in the file. Another member with such a name loses it."""
        taken = {self._names.get(each.endpoint) for each in cluster.members}
        members = []
        for each in cluster.members:
            other = f"{each.id:x}" if each.name in taken else each.name
            members.append(replace(each, name=self._names.get(each.endpoint, other)))
        return replace(cluster, members=tuple(members))

    def processes(self, cluster: ExternalCluster) -> dict[int, Outside]:
        """Try the commands in a harmless form, and return those of a restart by member ID."""
        ids = {self._names.get(each.endpoint): each.id for each in cluster.members}
        trials = try_commands(self._target, self.password)
        return {ids[each.name]: self._process(each) for each in trials if each.name in ids}

    def _process(self, trial: Trial) -> Outside:
        target, name = self._target, trial.name
        if "stop" not in trial.actions:
            failures = "; ".join(f"{action}: {why}" for action, why in trial.failures.items())
            missing = "the target file needs its commands 'stop' and 'start'"
            return Outside(check="", reason=trial.obstacle or failures or missing)
        commands = commands_of(target, name)
        return Outside(
            shell=shell_of(target.members[name]),
            check=commands["check"],
            stop=commands["stop"],
            start=commands["start"],
            start_timeout_s=start_timeout_s(target, name),
        )
