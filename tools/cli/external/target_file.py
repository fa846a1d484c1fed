"""Reads a target file for `conclave connect`: the access, the names, and the members' commands."""

from __future__ import annotations

import os
from pathlib import Path

import click
from msgspec.structs import replace

from conclave.cluster.engine.external.description import ExternalCluster, endpoint_of
from conclave.cluster.engine.external.machine import Machine
from conclave.tools.cli.external.access import VARIABLES, Options, reached_at
from conclave.tools.drill.target.file import load_target
from conclave.tools.drill.target.machines import machines_of
from conclave.tools.drill.target.survey import client_files, login_of
from conclave.tools.drill.target.trial import try_commands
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
        return machines_of(self._target, try_commands(self._target, self.password), self.password)
