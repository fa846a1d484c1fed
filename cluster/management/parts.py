"""Forwards commands for the *parts* of a service to that service.

A service is a program of the user, and a part is something that it runs itself: `fake-2` is a
simulated Kubernetes node of the service `fake-nodes`. So `conclave kill fake-2 leader` is split:

    fake-2    POST http://127.0.0.1:PORT/kill/fake-2 to the service
    leader    the usual command for nodes and services

A service names its parts by the pattern `parts` of its settings. It answers 200 if the command has
changed something, 204 if there was nothing to do, and 404 if it has no such part.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final, Protocol, cast
from urllib.parse import quote

from conclave.cluster.management.methods import METHODS
from conclave.cluster.management.params import parse_params
from conclave.cluster.model.document import Affected, FaultsChanged
from conclave.cluster.model.errors import BadRequest, NoSuchNode, PartlyDone
from conclave.cluster.model.service_settings import ServiceSettings

Call = Callable[[str, Mapping[str, Any]], Awaitable[Mapping[str, Any]]]
VERBS: Final = frozenset(
    {"start", "stop", "restart", "kill", "pause", "resume", "partition", "heal"}
)
TIMES: Final = ("for_ms", "restart_after_ms")
"""Parameters that give the time after which the service undoes the command."""
DONE: Final = 200
UNCHANGED: Final = 204


class Service(Protocol):
    """The attributes of a service that this module uses."""

    @property
    def settings(self) -> ServiceSettings:
        """Its settings."""

    @property
    def port(self) -> int:
        """Its port."""


async def call(
    services: Iterable[Service], others: Call, method: str, params: Mapping[str, Any]
) -> Mapping[str, Any]:
    """Run a command on the parts that it names, and pass the rest on.

    Raises:
        ClusterError: as the command says.
    """
    owners = [each for each in services if each.settings.parts]
    if method not in VERBS or not owners:
        return await others(method, params)
    parse_params(method, params, METHODS[method].params)
    named = {name: owner for name in _names(params) if (owner := _owner(name, owners)) is not None}
    if method == "heal" and not any(params.values()):
        answer = await others(method, params)
        for owner in owners:
            await _send_command(owner, method, "all", 0)
        return answer
    if not named:
        return await others(method, params)
    began = time.monotonic()
    rest = [name for name in _names(params) if name not in named]
    if method == "partition" and rest:
        raise BadRequest(
            f"{next(iter(named))} is cut off from Kubernetes, and {rest[0]} is no part of it",
            hint="one command for each",
        )
    undo_ms = next((int(params[key]) for key in TIMES if params.get(key)), 0)
    found = await asyncio.gather(
        *(_send_command(owner, method, name, undo_ms) for name, owner in named.items())
    )
    changed = [name for name, done in zip(named, found, strict=True) if done]
    if method in {"partition", "heal"}:
        if rest:
            await others(method, {**params, "nodes": rest})
        return cast(Mapping[str, Any], _faults(named, began))
    answer = await _on_others(others, method, params, rest)
    return {
        **answer,
        "selector": " ".join(_names(params)),
        "resolved": [*named, *answer["resolved"]],
        "done": [*changed, *answer["done"]],
        "unchanged": [*(set(named) - set(changed)), *answer["unchanged"]],
        "ms": _since_ms(began),
    }


async def _on_others(
    others: Call, method: str, params: Mapping[str, Any], rest: Sequence[str]
) -> Affected:
    if not rest:
        return Affected(selector="", resolved=[], done=[], unchanged=[], failed={}, ms=0.0)
    return cast(Affected, await others(method, {**params, "nodes": rest}))


def _faults(named: Iterable[str], began: float) -> FaultsChanged:
    names = list(named)
    return FaultsChanged(selector=" ".join(names), resolved=names, faults=[], ms=_since_ms(began))


def _since_ms(began: float) -> float:
    return round((time.monotonic() - began) * 1e3, 3)


def _names(params: Mapping[str, Any]) -> list[str]:
    """The selectors of a request, one by one."""
    groups = [params.get("nodes") or (), *(params.get("groups") or ())]
    words = [str(word) for group in groups for word in group]
    return [part.strip() for word in words for part in word.split(",")]


def _owner(name: str, owners: Iterable[Service]) -> Service | None:
    return next((each for each in owners if fnmatchcase(name, each.settings.parts)), None)


async def _send_command(service: Service, verb: str, name: str, undo_ms: int) -> bool:
    """Send a command to a service; returns whether it has changed something.

    Raises:
        NoSuchNode: the service has no such part.
        PartlyDone: it did not answer.
    """
    began = time.monotonic()
    try:
        status = await _post(service.port, f"/{verb}/{quote(name)}?undo_ms={undo_ms}")
    except OSError as error:
        affected = Affected(
            selector=name,
            resolved=[name],
            done=[],
            unchanged=[],
            failed={name: f"service {service.settings.name} does not answer: {error}"},
            ms=_since_ms(began),
        )
        raise PartlyDone(
            f"{name}: service {service.settings.name} does not answer",
            hint=f"conclave start {service.settings.name}",
            data={**affected},
        ) from error
    if status not in {DONE, UNCHANGED}:
        raise NoSuchNode(
            f"service {service.settings.name} has no {name!r}", data={"selector": name}
        )
    return status == DONE


async def _post(port: int, path: str) -> int:
    from conclave.transport.http1_client import fetch  # most clusters have no such services

    try:
        async with asyncio.timeout(10.0):
            return (await fetch("127.0.0.1", port, "POST", path)).status
    except TimeoutError:
        raise TimeoutError("timed out") from None
