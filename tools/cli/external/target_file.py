"""Reads a target file for `conclave connect`: the access, the names, and the members' commands."""

from __future__ import annotations

import os
from pathlib import Path

import click
from msgspec.structs import replace

from conclave.cluster.engine.external.description import ExternalCluster, endpoint_of
from conclave.cluster.engine.machines.machine import Machine
from conclave.cluster.process.password import masked
from conclave.tools.cli.external.access import VARIABLES, Options, reached_at
from conclave.tools.drill.target.commands import own_commands, preset_of, shell_of, start_timeout_s
from conclave.tools.drill.target.file import load_target
from conclave.tools.drill.target.survey import client_files, login_of
from conclave.tools.drill.target.trial import Trial, try_commands
from conclave.tools.scenario.plan.variable import variables_in
from conclave.tools.scenario.secret.hiding import hide_variables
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
        self.cluster = replace(cluster, user=user, target_file=path, etcd_path=target.etcd)

    def with_names(self, cluster: ExternalCluster) -> ExternalCluster:
        """Give the members their names in the file. Another member with such a name loses it."""
        names, members = self._match(cluster), []
        for each in cluster.members:
            other = f"{each.id:x}" if each.name in self._target.members else each.name
            members.append(replace(each, name=names.get(each.id, other)))
        # The member of an unfinished `replace` may be missing from the list.
        urls = {
            name: url for name, url in cluster.peer_urls.items() if name in self._target.members
        }
        urls |= {each.name: each.peer_url for each in members if each.id in names}
        return replace(cluster, members=tuple(members), peer_urls=urls)

    def _match(self, cluster: ExternalCluster) -> dict[int, str]:
        """The name in the file for each member's ID. A member that is down is known by an address
        that it advertises, or else by its name."""
        names: dict[int, str] = {}
        candidates = [
            *((each, self._names.get(each.endpoint)) for each in cluster.members),
            *((e, self._names.get(url)) for e in cluster.members for url in e.advertised),
            *((each, each.name) for each in cluster.members if not each.endpoint),
        ]
        for member, name in candidates:
            if name is not None and name in self._target.members.keys() - names.values():
                names.setdefault(member.id, name)
        return names

    def machines(self) -> dict[str, Machine]:
        """Try the commands in a harmless form, and return them by name."""
        return {
            each.name: self._machine(each) for each in try_commands(self._target, self.password)
        }

    def _machine(self, trial: Trial) -> Machine:
        target, name = self._target, trial.name
        member, preset = target.members[name], preset_of(target, name)
        found = preset.commands | own_commands(member)
        commands = {key: text for key, text in found.items() if key in ("check", "stop", "start")}
        hide, refusal = hide_variables(variables_in(target)), ""
        if "stop" not in trial.actions:
            failures = "; ".join(f"{action}: {why}" for action, why in trial.failures.items())
            missing = "the target file needs its commands 'stop' and 'start'"
            refusal = trial.obstacle or failures or missing
        return Machine(
            via=hide(member.via),
            shell=shell_of(member),
            sudo=member.sudo,
            commands={
                **commands,
                "logs": str(member.logs or preset.logs),
                "version": str(member.version or preset.version),
                "settings": preset.settings,
            },
            shown={action: masked(hide(text), self.password) for action, text in commands.items()},
            start_timeout_s=start_timeout_s(target, name),
            data_dir=str(member.data_dir),
            obstacle=trial.obstacle,
            restart_refusal=refusal,
        )
