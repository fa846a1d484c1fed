"""Starts and ends a Kubernetes control plane, as services of a cluster.

Its *parts* are kube-apiserver, kube-controller-manager and kube-scheduler. One more service runs
the *fake nodes*: Kubernetes nodes that report pods as running, but start no containers.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace as struct_replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError, Conflict, NotRunning, WaitTimeout
from conclave.cluster.model.hints import again, command, then
from conclave.cluster.model.service_settings.settings import Check, ServiceSettings
from conclave.cluster.resources.ports import PortClaims, free_port
from conclave.start import python_command
from conclave.tools.kube.control_plane import encryption
from conclave.tools.kube.control_plane.address import publish
from conclave.tools.kube.control_plane.files import ADMIN, PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.control_plane.part import (
    APISERVER,
    CONTROLLER_MANAGER,
    FAKE_NODES,
    FAKE_NODES_PATTERN,
    PARTS,
    SCHEDULER,
    Part,
)
from conclave.tools.kube.control_plane.programs import Program
from conclave.tools.own_program import CLI_MODULE, conclave_command
from conclave.tools.settings.service_declaration import build_settings
from conclave.tools.terminal.view.service_view import adding_again

NAMES: Final = (*PARTS, FAKE_NODES)
FAKE_NODES_MODULE: Final = "conclave.tools.kube.fake_nodes"
CHOSEN: Final = "chosen.json"
REMEMBERED: Final = ("fake_nodes", "node_timeout_ms")
"""The fields of `Wanted` that the file `CHOSEN` keeps for the next `kube up`."""
RENEWALS: Final = 4
"""How often the controller manager checks a node within the node timeout."""
ROLES: Final = "/apis/rbac.authorization.k8s.io/v1"
EXISTING: Final = "cluster-admin"
"""A role that every ready API server has. The probe tries to create it, and expects status 409.
That needs a write and a read in etcd, while `/livez` answers from a cache."""
PROBE_EVERY_MS: Final = 200.0
PROBE_TIMEOUT_MS: Final = 5_000.0
ANNOUNCED: Final = range(6443, 8000)
"""Ports from which `announce` chooses. Other services have ports from 8100 on."""
EVICTED_AT_ONCE: Final = (
    "--default-not-ready-toleration-seconds=0",
    "--default-unreachable-toleration-seconds=0",
)
"""Otherwise, pods stay on a lost node for five more minutes. Fake nodes do not need this."""
NO_ACCOUNTS: Final = "--disable-admission-plugins=ServiceAccount"
"""Without a controller manager, namespaces get no default account, and no pod would be admitted."""
QUICK_CLAIMS: Final = "--pvclaimbinder-sync-period=1s"
"""If an operator updates a new claim, the volume controller's own update may conflict. It tries
again only at its next resync, by default after up to 15 s. A search would take the pod for stuck.
"""
START_ANEW: Final = then(command("kube.down"), again())


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """The control plane that the user asks for."""

    programs: Mapping[Part, Program]
    port: int = 0
    """Of the API server; 0 = the last one if it is free."""
    arguments: Sequence[str] = ()
    """For the API server, besides our own."""
    fake_nodes: int | None = None
    """None = as many as the last time."""
    node_timeout_ms: float | None = None
    """Time after which pods of a lost node are replaced; None = as the last time, 0 = Kubernetes'
    own times."""
    ready_timeout_ms: float = 120_000.0
    probe: bool = True
    """Measure the API server's outages, which costs CPU time."""
    trace: bool = False
    """Record the requests of the API server. The other parts send none to etcd."""
    at_once: bool = False
    """Pods on fake nodes take no time, unless their annotations say so."""
    quick_claims: bool = False
    """See `QUICK_CLAIMS`."""


@dataclass(frozen=True, slots=True)
class Started:
    """A service that is ready."""

    name: str
    port: int
    ms: float
    """Time until it was ready; 0 = it was running already."""


def start(client: ClusterClient, status: StatusDocument, wanted: Wanted) -> Iterator[Started]:
    """Start the services that do not run yet, and yield each when it is ready.

    If one fails, those that were added are removed.

    Raises:
        ClusterError: a service did not start; with the end of its log.
        OSError: a file cannot be written.
    """
    files = PlaneFiles(Path(status["directory"]))
    files.prepare(status["cluster"])
    known = {row["name"]: row for row in status["services"]}
    commands = _commands(status)
    if foreign := [name for name in NAMES if name in known and name not in commands]:
        raise Conflict(
            f"service {foreign[0]} already exists and is not a control-plane component",
            hint=adding_again(foreign[0], "with another name"),
        )
    if APISERVER.name in known:
        _check_flags(commands[APISERVER.name], wanted, remembered(files, wanted))
        if wanted.trace and not known[APISERVER.name].get("trace"):
            raise Conflict(
                "the API server is already running without --trace",
                hint=START_ANEW,
            )
    else:
        encryption.check_key(client, status, wanted.arguments)
    wanted = remembered(files, wanted)
    write_json(files.folder / CHOSEN, {name: getattr(wanted, name) for name in REMEMBERED})
    if FAKE_NODES in known and not wanted.fake_nodes:
        client.service_rm(FAKE_NODES)
    added = list[str]()
    try:
        for settings in _services(files, status, wanted):
            began = time.monotonic()
            row = known.get(settings.name)
            if row and _must_replace(commands[settings.name], settings):
                client.service_rm(settings.name)
                row = None
            if row is None:
                added.append(settings.name)
                port = int(client.add_service(settings)["port"])
            else:
                port = row["port"]
                if row["state"] == "running":
                    yield Started(settings.name, port, 0.0)
                    continue
                client.resume([settings.name])
                client.start([settings.name])
            yield Started(settings.name, port, (time.monotonic() - began) * 1e3)
    except BaseException as error:
        _remove(client, reversed(added))
        if isinstance(error, WaitTimeout) and added == [APISERVER.name]:
            encryption.explain_timeout(error, client, status, wanted.arguments)
        raise


def remembered(files: PlaneFiles, wanted: Wanted) -> Wanted:
    """Fill the fields that are None with the values of the last `kube up`."""
    path = files.folder / CHOSEN
    chosen: dict[str, Any] = read_json(path) if path.exists() else dict.fromkeys(REMEMBERED, 0)
    return replace(wanted, **{key: chosen[key] for key in chosen if getattr(wanted, key) is None})


def _check_flags(command: Sequence[str], given: Wanted, whole: Wanted) -> None:
    """Check that the API server that runs already has the flags that the user asks for.

    Args:
        whole: `given`, completed by `remembered`.

    Raises:
        Conflict: it has others.
    """
    has, own = _flags_of(command), {*EVICTED_AT_ONCE, NO_ACCOUNTS}
    differs = given.arguments and {*has} - own != {*given.arguments} - own
    lacks = given.node_timeout_ms and not whole.fake_nodes and not {*EVICTED_AT_ONCE} <= {*has}
    if differs or lacks:
        raise Conflict(
            f"the API server is already running with different flags: {' '.join(has) or 'none'}",
            hint=START_ANEW,
        )


def _must_replace(command: Sequence[str], wanted: ServiceSettings) -> bool:
    """Whether an existing service has to be replaced, because it has other options. The API server
    is never replaced, nor is a part that the user has added."""
    if wanted.name == FAKE_NODES:
        return tuple(command) != wanted.run
    is_ours = wanted.name != APISERVER.name and CLI_MODULE in command
    return is_ours and _flags_of(command) != _flags_of(wanted.run)


def _flags_of(command: Sequence[str]) -> list[str]:
    """The flags that `kube exec` passes on to its program."""
    return [*command[command.index("--") + 1 :]] if "--" in command else []


def end(client: ClusterClient, status: StatusDocument) -> list[str]:
    """Remove the services of the control plane; returns their names. Its objects stay in etcd."""
    names = part_names(status)
    for name in reversed(names):
        client.service_rm(name)
    return names


def part_names(status: StatusDocument) -> list[str]:
    """The services of the cluster that belong to a control plane, in the order of their start."""
    return list(_commands(status))


def running_folders(client: ClusterClient) -> list[Path]:
    """The folder of the cluster's API server; empty if there is none."""
    try:
        command = _commands(client.status()).get(APISERVER.name, ())
    except NotRunning:
        return []
    return [Path(command[command.index("--bin") + 1])] if "--bin" in command else []


def _commands(status: StatusDocument) -> dict[str, tuple[str, ...]]:
    """The commands of the services that are parts of Kubernetes. The user may have other services
    of these names."""
    if not status["services"]:
        return {}
    stored = read_json(Path(status["directory"]) / "services.json")["services"]
    commands = {row["settings"]["name"]: tuple(row["settings"]["run"]) for row in stored}
    return {
        name: words
        for name, words in commands.items()
        if name in NAMES and ({"kube", "exec"} <= {*words} or FAKE_NODES_MODULE in words)
    }


def _services(
    files: PlaneFiles, status: StatusDocument, wanted: Wanted
) -> Iterator[ServiceSettings]:
    timeout_s = (wanted.node_timeout_ms or 0) / 1e3
    flags: dict[Part, list[str]] = {APISERVER: [], CONTROLLER_MANAGER: []}
    if CONTROLLER_MANAGER not in wanted.programs:
        flags[APISERVER].append(NO_ACCOUNTS)
    if timeout_s and not wanted.fake_nodes:  # nodes of another program, such as KWOK
        flags[APISERVER] += EVICTED_AT_ONCE
        flags[CONTROLLER_MANAGER] += [
            f"--node-monitor-grace-period={timeout_s:g}s",
            f"--node-monitor-period={timeout_s / RENEWALS:g}s",
        ]
    if wanted.quick_claims:
        flags[CONTROLLER_MANAGER].append(QUICK_CLAIMS)
    flags[APISERVER] += wanted.arguments  # last, so that they take precedence
    for part, program in wanted.programs.items():
        command = [part.name, "--port", "{port}", "--bin", str(program.path.parent)]
        server = part is APISERVER
        settings = build_settings(
            part.name,
            conclave_command("kube", "exec", *command, "--", *flags.get(part, ())),
            port=(wanted.port or last_port(files, status)) if server else 0,
            directory=files.folder,
            ready=f"https://{HOST}:{{port}}{part.health}",
            ready_timeout_ms=wanted.ready_timeout_ms,
            restart="always",
        )
        probe = write_probe(files) if server and wanted.probe else None
        yield struct_replace(settings, caches=True, probe=probe, trace=server and wanted.trace)
    if wanted.fake_nodes:
        options = ["--directory", str(files.folder.parent), "--nodes", str(wanted.fake_nodes)]
        options += ["--timeout", f"{timeout_s:g}"] if timeout_s else []
        options += [] if SCHEDULER in wanted.programs else ["--bind"]
        options += ["--at-once"] if wanted.at_once else []
        settings = build_settings(
            FAKE_NODES,
            python_command(FAKE_NODES_MODULE, *options),
            directory=files.folder,
            ready=f"tcp://{HOST}:{{port}}",  # where it takes commands
            ready_timeout_ms=wanted.ready_timeout_ms,
            restart="always",
        )
        yield struct_replace(settings, caches=True, parts=FAKE_NODES_PATTERN)


def write_probe(files: PlaneFiles) -> Check:
    """A check that succeeds when the API server has sent a write to etcd, and has its answer."""
    role = {"apiVersion": ROLES.removeprefix("/apis/"), "kind": "ClusterRole"}
    return Check(
        url=f"https://{HOST}:{{port}}{ROLES}/clusterroles",
        body=json.dumps(role | {"metadata": {"name": EXISTING}}),
        token_file=files.token_file(ADMIN),
        ca_file=files.path("ca.crt"),
        status=HTTPStatus.CONFLICT,
        every_ms=PROBE_EVERY_MS,
        timeout_ms=PROBE_TIMEOUT_MS,
    )


def last_port(files: PlaneFiles, status: StatusDocument) -> int:
    """The port that the API server had last, so that kubeconfigs stay right; 0 = it is taken."""
    port = files.read_port()
    taken = port in {row["port"] for row in status["services"]}
    return port if port and not taken and _is_free(port) else 0


def announce(status: StatusDocument) -> None:
    """Write the kubeconfigs of a control plane that a drill will start, for programs that run
    already.

    Raises:
        OSError: a file cannot be written.
    """
    if any(row["name"] == APISERVER.name for row in status["services"]):
        return
    files, cluster = PlaneFiles(Path(status["directory"])), status["cluster"]
    files.prepare(cluster)
    publish(files, cluster, last_port(files, status) or next(filter(_is_free, ANNOUNCED)))


def _is_free(port: int) -> bool:
    """Whether a service could have this port. One of another cluster may have claimed it without
    listening."""
    claims = PortClaims()
    try:
        claims.release(free_port(HOST, port, claims))
    except Conflict:
        return False
    return True


def _remove(client: ClusterClient, names: Iterator[str]) -> None:
    for name in names:
        with suppress(ClusterError):  # one that did not start is gone already
            client.service_rm(name)
