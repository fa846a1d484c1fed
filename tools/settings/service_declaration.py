"""The keys that declare a service, a program of the user, and their conversion to settings.

Drill files, `conclave.toml`, Python and the command line all use `ServicePlan`, so they have the
same keys.

    drill file ───────────────────────────► ServicePlan ──settings_of──► ServiceSettings
    conclave.toml, Python, options ──declare──┘

The docstrings of the fields are the text of `docs/reference/drill-files.md`.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings.command import shell_variables
from conclave.cluster.model.service_settings.settings import (
    URL,
    VALUE,
    Check,
    Fresh,
    ServiceBudget,
    ServiceSettings,
    Writes,
)
from conclave.cluster.model.state import RestartPolicy
from conclave.tools.settings.shell_command import shell_command
from conclave.tools.settings.stand_in import FileOptions, as_stand_in

CHECK_KEYS = ("http", "tcp", "command")
DURATIONS = frozenset(
    {"every", "timeout", "probe_timeout", "ready_timeout"}
    | {name.removesuffix("_ms") for name in ServiceBudget.__struct_fields__ if name.endswith("_ms")}
)


class CheckPlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A check has exactly one of these keys."""

    http: str = ""
    """A URL that responds with status 200 to 399."""
    tcp: str = ""
    """`HOST:PORT` that accepts connections."""
    command: str = ""
    """A command that exits with code 0."""


class ReadyPlan(CheckPlan, frozen=True, kw_only=True):
    """The drill waits until the service passes this check. Set one of the first three keys."""

    timeout_ms: float = 10_000.0
    """Maximum time to wait."""


class ProbePlan(CheckPlan, frozen=True, kw_only=True):
    """A check that runs periodically to measure outages, failures and latency. Set one of the
    first three keys."""

    every_ms: float = 100.0
    """Average interval between probes. Probes are sent at irregular times, even while earlier ones
    are pending."""
    timeout_ms: float = 1_000.0
    """Timeout for each probe."""


class FreshPlan(ProbePlan, frozen=True, kw_only=True):
    """conclave writes new values to a key, and the `http` response or the `command` output must
    contain them. The key is restored after the drill."""

    key: str
    """The key in etcd."""
    value: str = VALUE
    """The value to write. `{value}` expands to the number that the response must contain."""


class WritesPlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """conclave writes numbered IDs through the service, and checks for them after it recovers.
    Both commands go to the leader replica or, without `leads`, to each replica in turn."""

    put: str
    """A command that writes `{id}`. Exit code 0 means that the write is acknowledged."""
    list: str
    """A command that prints all IDs, one per line."""
    every_ms: float = 100.0
    """Average interval between writes."""
    timeout_ms: float = 1_000.0
    """Timeout for each write. The outcome of a write that times out is unknown."""


class ServicePlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Your program. In commands and checks, `{port}` expands to its port and `{replica}` to the
    replica number."""

    run: str = ""
    """The command to run. Default: use the cluster's existing service of this name."""
    container: str = ""
    """The name of a running container to use instead of a command, such as `shop-1` or
    `podman:shop-1`. The drill leaves it running."""
    deployment: str = ""
    """The Deployment, StatefulSet or DaemonSet whose container the command stands in for:
    `[NAMESPACE/]NAME[:CONTAINER]`. The command gets its arguments, environment, volumes,
    ServiceAccount, ports and webhooks."""
    files: dict[str, str] = {}
    """With `deployment`: paths in the container, each with a local file or directory that is copied
    there. They replace the work of an init container."""
    unmounted: tuple[str, ...] = ()
    """With `deployment`: the paths of volumes that are not mounted. There, the program sees the
    files of this machine, and can change them."""
    replicas: int = 0
    """Number of replicas, named `NAME-1`, `NAME-2` and so on. `NAME` selects all of them,
    `NAME.leader` the leader, and `NAME.followers` the others."""
    group: tuple[str, ...] = ()
    """Existing services to use as its replicas, instead of a command."""
    port: int = 0
    """Default: a free port; for a container, its first published port. Replicas use consecutive
    ports, starting at this one."""
    ports: tuple[str, ...] = ()
    """Additional named ports. The program listens on `{port.NAME}`, and advertises
    `{announce.NAME}` to other services. A partition cuts these connections too."""
    directory: str = "."
    """The working directory of its commands."""
    env: dict[str, str] = {}
    """Environment variables, in addition to those that locate the cluster."""
    restart: RestartPolicy | None = None
    """When to restart the service after it exits on its own. Default: `never`. In `conclave
    explore`, the default is `always`, and `never` makes such an exit a finding."""
    depends_on: tuple[str, ...] = ()
    """Services that are started before it."""
    ready: ReadyPlan | None = None
    """The readiness check."""
    probe: ProbePlan | None = None
    """A check that represents its users' requests. It succeeds if any replica responds."""
    probes: dict[str, ProbePlan] = {}
    """Several named probes, such as `read` and `write`, instead of `probe`. The budget applies to
    each."""
    leads: ProbePlan | None = None
    """A probe that succeeds on a replica that considers itself the leader. Detects two leaders
    (split brain), and the absence of a leader."""
    writes: WritesPlan | None = None
    """Detects acknowledged writes that are lost or duplicated."""
    fresh: FreshPlan | None = None
    """Measures how long the service returns stale data."""
    trace: bool | None = None
    """Record its requests, for `conclave trace` and the report. Default: a drill traces
    the commands that it starts, except a control plane, and except on a conclave cluster that
    requires client certificates."""
    budget: ServiceBudget = ServiceBudget()
    """Limits that the service must meet during the drill."""

    @property
    def added(self) -> bool:
        """Whether a drill adds it to the cluster, and removes it at the end."""
        return bool(self.run or self.container or self.group)


def settings_of(name: str, plan: ServicePlan, words: Sequence[str] = ()) -> ServiceSettings:
    """Convert a plan to the supervisor's settings. Only commands and checks are validated here.

    Args:
        words: a command that runs without a shell, instead of `run`.

    Raises:
        BadRequest: a command or a check cannot be read.
    """
    ready, writes, fresh = plan.ready, plan.writes, plan.fresh
    settings = ServiceSettings(
        name=name,
        run=shell_command(plan.run) if plan.run else tuple(words),
        container=plan.container,
        replicas=plan.replicas,
        group=plan.group,
        port=plan.port,
        ports=plan.ports,
        directory=os.path.abspath(plan.directory),
        environment=shell_variables() | plan.env,
        restart=plan.restart or "never",
        depends_on=plan.depends_on,
        ready=None if ready is None else _check(ready),
        ready_timeout_ms=(ready or ReadyPlan()).timeout_ms,
        probe=None if plan.probe is None else _probe(plan.probe),
        probes={each: _probe(probe) for each, probe in plan.probes.items()},
        leads=None if plan.leads is None else _probe(plan.leads),
        writes=None if writes is None else _writes(writes),
        fresh=None if fresh is None else Fresh(fresh.key, _probe(fresh), fresh.value),
        trace=bool(plan.trace),
        budget=plan.budget,
    )
    if plan.deployment:
        options = FileOptions(plan.files, plan.unmounted)
        return as_stand_in(settings, plan.deployment, options, plan.env)
    if plan.files or plan.unmounted:
        raise BadRequest(
            f"service {name} has 'files' or 'unmounted', but no 'deployment'",
            hint="add the name of the Deployment whose container it stands in for",
        )
    return settings


def _check(plan: CheckPlan) -> Check:
    given = [key for key in CHECK_KEYS if getattr(plan, key)]
    if len(given) != 1:
        raise BadRequest(
            "a check must have exactly one of the keys http, tcp and command",
            hint='http: "http://127.0.0.1:{port}/"',
        )
    if plan.command:
        return Check(command=shell_command(plan.command))
    address = plan.http or plan.tcp
    return Check(url=address if URL.match(address) else f"{given[0]}://{address}")


def _probe(plan: ProbePlan) -> Check:
    return msgspec.structs.replace(_check(plan), every_ms=plan.every_ms, timeout_ms=plan.timeout_ms)


def _writes(plan: WritesPlan) -> Writes:
    put = ProbePlan(command=plan.put, every_ms=plan.every_ms, timeout_ms=plan.timeout_ms)
    return Writes(_probe(put), shell_command(plan.list))


def declare(
    name: str, keys: Mapping[str, Any], milliseconds: Callable[[Any], float] = float
) -> ServiceSettings:
    """Return the settings of a service from the keys of `ServicePlan`, or their short forms.

    A check may be a text: a URL or a command. `probe` may have several by name. `every` and
    `probe_timeout` hold for all that is repeated, and `ready_timeout` for `ready`. `run` may be a
    list of words, which is run without a shell. None stands for a default.

    Args:
        milliseconds: reads a duration.

    Raises:
        BadRequest: a key is unknown, or its value cannot be read.
    """
    words = keys.get("run") if isinstance(keys.get("run"), list | tuple) else None
    plan, ready_ms = _read(name, keys if words is None else {**keys, "run": None}, milliseconds)
    settings = settings_of(name, plan, words or ())
    if plan.ready or ready_ms == ReadyPlan().timeout_ms:
        return settings
    return msgspec.structs.replace(settings, ready_timeout_ms=ready_ms)


def plan_of(
    name: str, keys: Mapping[str, Any], milliseconds: Callable[[Any], float] = float
) -> ServicePlan:
    """Return the plan of a service from the keys that `declare` takes. `run` is a text.

    Raises:
        BadRequest: as `declare`.
    """
    return _read(name, keys, milliseconds)[0]


def _read(
    name: str, keys: Mapping[str, Any], milliseconds: Callable[[Any], float]
) -> tuple[ServicePlan, float]:
    """Return the plan, and `ready_timeout`, for which a plan without `ready` has no place."""
    try:
        given = _as_fields(keys, milliseconds)
        ready_ms = given.pop("ready_timeout_ms", ReadyPlan().timeout_ms)
        fields = _expand_short_forms(given, ready_ms, milliseconds)
        return msgspec.convert(fields, ServicePlan, strict=False), ready_ms
    except (ValueError, TypeError) as error:
        raise BadRequest(f"service {name}: {error}") from error


def _as_fields(keys: Mapping[str, Any], milliseconds: Callable[[Any], float]) -> dict[str, Any]:
    """Rename keys to field names, and parse durations: `ready-timeout = "2s"` becomes
    `ready_timeout_ms = 2000`."""
    given = {str(key).replace("-", "_"): value for key, value in keys.items() if value is not None}
    return {
        f"{key}_ms" if key in DURATIONS else key: milliseconds(value) if key in DURATIONS else value
        for key, value in given.items()
    }


def _expand_short_forms(
    given: dict[str, Any], ready_ms: float, milliseconds: Callable[[Any], float]
) -> dict[str, Any]:
    """Return the fields of a `ServicePlan`, without short forms."""
    times = {
        "every_ms": given.pop("every_ms", ProbePlan().every_ms),
        "timeout_ms": given.pop("probe_timeout_ms", ProbePlan().timeout_ms),
    }

    def check(value: object, defaults: Mapping[str, float]) -> object:
        value = check_keys(value) if isinstance(value, str) else value
        return (
            {**defaults, **_as_fields(value, milliseconds)} if isinstance(value, Mapping) else value
        )

    if _is_probes_by_name(given.get("probe")):
        given["probes"] = dict(given.pop("probe"))
        if "" in given["probes"]:
            given["probe"] = given["probes"].pop("")
    for key, value in given.items():
        if key in ("probe", "leads", "writes", "fresh"):
            given[key] = check(value, times)
        elif key == "ready":
            given[key] = check(value, {"timeout_ms": ready_ms})
        elif key == "probes" and isinstance(value, Mapping):
            given[key] = {each: check(probe, times) for each, probe in value.items()}
        elif key == "budget" and isinstance(value, Mapping):
            given[key] = _as_fields(value, milliseconds)
            if isinstance(share := value.get("failed_max"), str) and share.endswith("%"):
                given[key]["failed_max"] = float(share[:-1]) / 100
    return given


def _is_probes_by_name(probe: object) -> bool:
    """Return whether `probe` is several probes by name, and not the keys of one."""
    if not isinstance(probe, Mapping):
        return False
    if not probe.keys() <= {*CHECK_KEYS, "every", "timeout"}:
        return True
    # A probe may be named like a key. {"http": URL} alone counts as a probe named "http".
    return sum(key in probe for key in CHECK_KEYS) != 1 or (
        len(probe) == 1 and all(URL.match(str(text)) for text in probe.values())
    )


def check_keys(text: str) -> dict[str, str]:
    """Return a check as it is typed, a URL or a command, with the key that says which it is."""
    return {"tcp" if text.startswith("tcp:") else "http" if URL.match(text) else "command": text}


def build_settings(name: str, run: str | Sequence[str] = (), **keys: Any) -> ServiceSettings:
    """Return the settings of a service as `declare` does, with durations in milliseconds.

    Raises:
        BadRequest: as `declare`.
    """
    if "directory" in keys:
        keys["directory"] = os.fspath(keys["directory"])
    return declare(name, {"run": run, **keys})
