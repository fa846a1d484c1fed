"""Starts the rollout of a deployment for a Kubernetes drill, and judges the drill at its end.

The rollout has to complete, and the records of the simulated kubectl users (`service`) have to show
no lost write and no missed or repeated watch event.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final

import msgspec

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import Server
from conclave.tools.kube.errors import KubeError, Refused, Unavailable
from conclave.tools.kube.informer import Backoff
from conclave.tools.kube.probe.field import Field
from conclave.tools.kube.probe.objects import (
    CONFIG_MAPS,
    DEPLOYMENT,
    DEPLOYMENTS,
    WRITTEN,
    deployment,
    rollout_state,
)
from conclave.tools.kube.probe.record import Record, findings
from conclave.tools.kube.probe.service import HOST
from conclave.tools.kube.probe.stored import prove_own

KINDS: Final = ("create", "get", "list", "watch")
CHANGED: Final = ("spec.replicas", "spec.template.metadata.annotations.version")
"""The fields that start a rollout."""


async def begin_rollout(client: KubeClient, replicas: int) -> None:
    """Create the deployment, or replace all its pods. Returns while the rollout runs.

    Raises:
        KubeError: the API server refused it, did not store it, or did not answer.
    """
    wanted = deployment(replicas, version=str(time.time_ns()))
    try:
        response = await client.create(DEPLOYMENTS, wanted)
    except Refused as error:
        if error.status != HTTPStatus.CONFLICT:
            raise
        response = await client.patch(f"{DEPLOYMENTS}/{DEPLOYMENT}", wanted)
    for field in CHANGED:
        prove_own(f"{DEPLOYMENTS}/{DEPLOYMENT}", Field.parse(field), wanted, response)


async def await_rollout(client: KubeClient, timeout_s: float) -> str:
    """Wait until the rollout is complete. Returns what it waits for; "" = it is complete."""
    deadline_s, backoff, state = time.monotonic() + timeout_s, Backoff(), "it has not started"
    while state and time.monotonic() < deadline_s:
        try:
            state = rollout_state(await client.get(f"{DEPLOYMENTS}/{DEPLOYMENT}"))
        except KubeError as error:
            state = str(error)
        if state:
            await backoff.wait()
    return state


def variable_of(kind: str) -> str:
    """Return the variable with the port of a service."""
    return f"KUBE_{kind.upper()}_PORT"


async def read_record(kind: str, ports: Mapping[str, str]) -> Record:
    """Return the record of a service.

    Args:
        ports: the environment of a drill's commands, with `KUBE_CREATE_PORT` and so on.

    Raises:
        KubeError: there is none.
    """
    variable = variable_of(kind)
    if variable not in ports:
        raise Unavailable(f"service kube-{kind} not found: {variable} is not set")
    service = KubeClient(Server(host=HOST, port=int(ports[variable]), tls=None))
    try:
        return msgspec.convert(await service.get("/record"), Record)
    finally:
        service.close()


async def check_all(client: KubeClient, ports: Mapping[str, str], timeout_s: float) -> list[str]:
    """Wait for the rollout and the watch, and compare all records. Returns the problems.

    Raises:
        KubeError: a service or the API server does not answer.
    """
    state = await await_rollout(client, timeout_s)
    found = [f"the rollout is not complete: {state}"] if state else []
    written = await read_record("create", ports)
    objects = (await client.get(f"{CONFIG_MAPS}?{WRITTEN}"))["items"]
    existing = {each["metadata"]["name"] for each in objects}
    deadline_s = time.monotonic() + timeout_s
    while True:
        watched = await read_record("watch", ports)
        if existing <= watched.names or time.monotonic() > deadline_s:
            return [*found, *findings(written, watched, existing)]
        await asyncio.sleep(0.2)


async def summary(ports: Mapping[str, str]) -> str:
    """Return the number of writes, and the longest time without an answer of each service."""
    there = [kind for kind in KINDS if variable_of(kind) in ports]
    records = {kind: await read_record(kind, ports) for kind in there}
    waits = ", ".join(f"{kind} {each.longest_ms / 1e3:.2f} s" for kind, each in records.items())
    return f"{records['create'].answered} writes; longest wait: {waits}"
