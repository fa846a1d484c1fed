"""Finds the containers of a compose project, by the labels that compose gives them.

docker compose and podman-compose set the same labels. docker compose names its files with their
whole path, podman-compose relative to the working directory.

Sources: docker/compose, pkg/api/labels.go; containers/podman-compose, podman_compose.py.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from itertools import chain, count
from pathlib import Path
from shlex import quote
from typing import Any

from conclave.cluster.host.places import parse_json
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.selector import WORDS
from conclave.cluster.model.service_settings.validation import TAKEN_NAME
from conclave.cluster.process.shell import CommandFailed, Shell
from conclave.cluster.services.container import ask, installed_engines
from conclave.cluster.services.published_port import SERVICE, files_of

NUMBER = "com.docker.compose.container-number"
ONE_OFF = "com.docker.compose.oneoff"
"""`True` for a container of `compose run`."""
INSPECT_BYTES_MAX = 16 << 20


async def compose_containers(
    file: Path, names: Sequence[str], environment: Mapping[str, str]
) -> dict[str, str]:
    """Return the running containers of a compose project: service name → `ENGINE:CONTAINER`.

    The names are those of `service_name`. Several containers of one service get numbers, such as
    `shop-1` and `shop-2`.

    Args:
        names: services of the file; () = all that run.

    Raises:
        BadRequest: one of them does not run.
    """
    found, failures = defaultdict[str, list[tuple[int, str]]](list), list[str]()
    seen = set[str]()  # both programs may speak to one engine
    for engine in installed_engines(environment):
        try:
            rows = await _rows(Shell(environment=environment), engine)
        except CommandFailed as failure:
            failures.append(f"{engine} is not responding: {failure.reason}")
            continue
        rows = [row for row in rows if row["Id"] not in seen]
        seen.update(row["Id"] for row in rows)
        for row in rows:
            labels = row["Config"]["Labels"]
            if row["State"]["Status"] == "running" and file.resolve() in files_of(labels):
                container = f"{engine}:{row['Name'].removeprefix('/')}"
                found[labels[SERVICE]].append((int(labels.get(NUMBER, 1)), container))
    if missing := [name for name in names if name not in found] or ([] if found else [str(file)]):
        has = f"found {' '.join(sorted(found))}" if found else "none of its services is running"
        text = f"no running container for {missing[0]} in {file.name}: {has}"
        hint = f"docker compose -f {quote(str(file))} up --detach"
        raise BadRequest("; ".join([text, *failures]), hint=hint)
    chosen = {
        name if len(containers) == 1 else f"{name}-{number}": container
        for name, containers in found.items()
        if not names or name in names
        for number, container in sorted(containers)
    }
    named = {name: each for name, each in chosen.items() if service_name(name, ()) == name}
    for name in sorted(chosen.keys() - named.keys()):
        named[service_name(name, named)] = chosen[name]
    return named


async def _rows(shell: Shell, engine: str) -> list[dict[str, Any]]:
    """What an engine knows about the containers of all projects."""
    ids = await ask(shell, f"{engine} container ls --quiet --filter label={SERVICE}")
    if not ids:
        return []
    text = f"{engine} container inspect {' '.join(ids.split())}"
    rows = parse_json((await ask(shell, text, bytes_max=INSPECT_BYTES_MAX)).encode())
    return [row for row in rows if row["Config"]["Labels"].get(ONE_OFF) != "True"]


def service_name(name: str, taken: Collection[str]) -> str:
    """Convert the name of a compose service into one that conclave allows and that is not taken.

    `Web.UI` becomes `web-ui`. `client`, a reserved word for all clients, becomes `client-1`.
    """
    plain = re.sub(r"[^a-z0-9_-]", "-", name.lower()).lstrip("-_")[:32] or "service"
    names = chain([plain], (f"{plain[:28]}-{number}" for number in count(1)))
    return next(n for n in names if not (n in taken or n in WORDS or TAKEN_NAME.fullmatch(n)))
