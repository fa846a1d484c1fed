"""Finds the traces that a command names: at the supervisor, or in the cluster's directory."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.event import predecessor
from conclave.cluster.host.trace_file import trace_path
from conclave.cluster.model.errors import NoSuchNode, NotRunning
from conclave.cluster.model.hints import Hint, command, either, then
from conclave.cluster.model.names import NAME
from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.services.stored import STORED, read_services
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.recorded import is_name
from conclave.tools.terminal.view.service_view import adding_again

HOW_TO_TRACE = either(
    command("service.add", "NAME", trace=True, run="COMMAND"),
    command("run", "--", "COMMAND", trace=True),
)


def find_traces(
    session: Session, client: ClusterClient, directory: Path, selectors: Sequence[str]
) -> dict[str, Path]:
    """Return the path of each trace by its service. Without selectors, return all.

    Raises:
        Failure: a selector names no service, or only services without a trace.
    """
    stored = _stored(directory)
    if not selectors:
        with suppress(NotRunning):
            return traces_on_disk(directory) | _paths(client.traces()["paths"])
        return traces_on_disk(directory)
    found = dict[str, Path]()
    for word in (word.strip() for selector in selectors for word in selector.split(",")):
        paths, untraced = _select(client, directory, word, stored)
        if not paths:
            raise _untraced(word, untraced, stored)
        for name in untraced:
            known = name in paths
            text = "is not traced now; these are earlier records" if known else "is not traced"
            session.note(f"note: {name} {text}")
        found |= paths
    return found


def traces_on_disk(directory: Path) -> dict[str, Path]:
    """Return the traces that have records, also those of removed services."""
    names = sorted(each.name for each in directory.glob("services/*") if NAME.fullmatch(each.name))
    paths = {name: trace_path(directory, name) for name in names}
    return {name: path for name, path in paths.items() if has_records(path)}


def has_records(path: Path) -> bool:
    """Whether a trace has a file. For a moment after a rotation, it has only the older one."""
    return path.exists() or predecessor(path).exists()


def container_hint(name: str) -> Hint:
    """Return the command that gives a container the endpoints of its trace."""
    return command("env", for_="container", trace=name, shell="env-file")  # noqa: S604


def _select(
    client: ClusterClient, directory: Path, word: str, stored: Mapping[str, ServiceSettings]
) -> tuple[dict[str, Path], list[str]]:
    """Return the traces of a selector, and its services that are not traced."""
    try:
        response = client.traces([word])
    except (NotRunning, NoSuchNode) as error:
        on_disk = traces_on_disk(directory)
        # The replicas of a removed service are known only by their names.
        pattern = re.compile(rf"{re.escape(word)}(-\d+)?")
        names = _replicas(word, stored) or [*filter(pattern.fullmatch, on_disk)]
        if not names and isinstance(error, NoSuchNode):
            raise
        if not names:
            text = f"no trace of {word!r} in the stopped cluster {client.name!r}"
            hint = command("trace", *on_disk) if on_disk else command("up")
            if is_name(word):
                data = {"selector": word, "nodes": list(on_disk)}
                raise NoSuchNode(text, hint=hint, data=data) from None
            raise Failure(text, code=Exit.NOT_RUNNING, hint=hint) from None
        traced = {name for each in stored.values() if each.trace for name in each.replica_names}
        paths = {name: trace_path(directory, name) for name in names if name in {*traced, *on_disk}}
        return paths, [name for name in names if name not in paths]
    return _paths(response["paths"]), response["untraced"]


def _replicas(name: str, stored: Mapping[str, ServiceSettings]) -> list[str]:
    """Return the stored services that a name stands for."""
    if name not in stored:
        return [name] if any(name in each.replica_names for each in stored.values()) else []
    members = stored[name].replica_names
    return [
        one
        for each in members
        for one in (stored[each].replica_names if each in stored else [each])
    ]


def _untraced(word: str, names: Sequence[str], stored: Mapping[str, ServiceSettings]) -> Failure:
    """Return the failure for services without a trace, with the command that traces the first."""
    name = names[0] if names else word
    owners = (each for each in stored.values() if name in each.replica_names and not each.group)
    owner = next(owners, ServiceSettings(name=name))
    if owner.container:
        hint = Hint("start the container with the variables of: ", container_hint(name))
    elif {"kube", "exec", "apiserver"} <= {*owner.run}:
        hint = then(command("kube.down"), command("kube.up", trace=True))
    else:
        hint = adding_again(owner.name, "with --trace, or with trace = true in conclave.toml")
    return Failure(
        f"{word} is not traced", code=Exit.CONFLICT, hint=hint, data={"untraced": list(names)}
    )


def _stored(directory: Path) -> dict[str, ServiceSettings]:
    with suppress(OSError, ValueError):
        return {each.settings.name: each.settings for each in read_services(directory / STORED)}
    return {}


def _paths(texts: Mapping[str, str]) -> dict[str, Path]:
    return {name: Path(text) for name, text in texts.items()}
