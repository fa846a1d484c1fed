"""Refuses settings of a service that cannot work, before anything is started. Pure."""

from __future__ import annotations

import re
from urllib.parse import urlsplit

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command, either
from conclave.cluster.model.names import NAME
from conclave.cluster.model.selector import WORDS
from conclave.cluster.model.service_settings.settings import (
    ID,
    REPLICA,
    VALUE,
    Check,
    ServiceSettings,
)

TAKEN_NAME = re.compile(r"n\d+|client|supervisor")
"""Names with another meaning in commands."""
EVERY_MS_MIN = 10
CHECKS_AT_ONCE_MAX = 100
"""Limit for each check: its timeout divided by its interval."""
SERVICES_MAX = 50
PROBES_MAX = 20
PROBE_NAME = re.compile(r"[a-z0-9][a-z0-9_-]{0,31}")
PORTS_MAX = 10
PLACE = re.compile(r"\{(?:replica|port|(?:port|announce)\.([\w-]+))\}")
"""A placeholder for a number, with the name of its port."""
PROMISE_OF = {"two_leaders_max_ms": "leads", "no_leader_max_ms": "leads", "stale_max_ms": "fresh"}
"""A limit of the budget → the setting with the check that measures it."""


def validate(settings: ServiceSettings) -> None:
    """Check all settings.

    Raises:
        BadRequest: one is invalid; with the reason.
    """
    name = settings.name
    if not NAME.fullmatch(name) or TAKEN_NAME.fullmatch(name) or name in WORDS:
        raise BadRequest(
            f"invalid service name {name!r}",
            hint="use up to 32 characters from a-z 0-9 - _; node names and selectors are reserved",
        )
    _validate_replicas(settings)
    if settings.container:
        _validate_container(settings)
    elif not settings.group and not (settings.run and settings.run[0]):
        raise BadRequest(
            f"service {name} has no command",
            hint=either(command("service.add", name, run="COMMAND"), "set `run` in the file"),
        )
    if not 0 <= settings.port <= (1 << 16) - max(1, settings.replicas):
        raise BadRequest(f"{settings.port} is not a valid port", hint="use 0 to pick a free port")
    if name in settings.depends_on:
        raise BadRequest(f"service {name} depends on itself")
    if len(settings.probes) > PROBES_MAX:
        raise BadRequest(f"service {name} has more than {PROBES_MAX} probes")
    for each in settings.probes:
        if not PROBE_NAME.fullmatch(each):
            raise BadRequest(
                f"service {name} has an invalid probe name {each!r}",
                hint="use up to 32 characters from a-z 0-9 - _, such as read or write",
            )
    if settings.ready is not None:
        _validate_check(f"'ready' of service {name}", settings.ready)
    for each, check in settings.all_probes.items():
        _validate_check(f"probe {each} of service {name}".replace("  ", " "), check)
    _validate_ports(settings)
    _validate_promises(settings)


def _validate_container(settings: ServiceSettings) -> None:
    """Refuse settings that conclave would have to change in a container."""
    if settings.run:
        raise BadRequest(
            f"service {settings.name} has both a command and a container",
            hint="specify only one of them",
        )
    if settings.restart != "never":
        raise BadRequest(
            f"service {settings.name}: the container engine controls whether a container restarts",
            hint="remove the `restart` setting",
        )


def _validate_check(title: str, check: Check) -> None:
    if not check.url and not check.command:
        raise BadRequest(f"{title} requires a URL or a command", hint="http://127.0.0.1:{port}/")
    if check.url:
        try:
            parts = urlsplit(PLACE.sub("1", check.url))
            well = parts.scheme in {"http", "https", "tcp"} and parts.hostname and parts.port != 0
            well = well and (parts.scheme != "tcp" or parts.port is not None)
        except ValueError:
            well = False
        if not well:
            raise BadRequest(
                f"{title}: invalid URL {check.url!r}",
                hint="http://HOST:PORT/PATH, tcp://HOST:PORT, or a command",
            )
    if check.every_ms < EVERY_MS_MIN or check.timeout_ms <= 0:
        raise BadRequest(
            f"{title}: the interval must be at least {EVERY_MS_MIN} ms, and the timeout must be "
            "positive"
        )
    if check.timeout_ms / check.every_ms > CHECKS_AT_ONCE_MAX:
        raise BadRequest(
            f"{title}: too many concurrent checks",
            hint=f"the timeout can be at most {CHECKS_AT_ONCE_MAX} times the interval",
        )


def _validate_replicas(settings: ServiceSettings) -> None:
    name = settings.name
    if not 0 <= settings.replicas <= SERVICES_MAX:
        raise BadRequest(
            f"service {name} cannot have {settings.replicas} replicas",
            hint=f"use 1 to {SERVICES_MAX}",
        )
    if not all(map(NAME.fullmatch, settings.replica_names)):
        raise BadRequest(
            f"service {name} has an invalid replica name",
            hint="use up to 32 characters from a-z 0-9 - _",
        )
    if settings.replicas > 1 and settings.container and REPLICA not in settings.container:
        raise BadRequest(
            f"service {name} has {settings.replicas} replicas but only one container",
            hint=f"put the replica number in the container name, such as {name}-{REPLICA}",
        )
    own = (settings.run, settings.container, settings.replicas, settings.port, settings.ports)
    if settings.group and (any(own) or settings.ready or settings.restart != "never"):
        raise BadRequest(
            f"service {name} is a group of other services, which keep their own settings",
            hint="remove run, container, replicas, port, ports, ready and restart",
        )
    if settings.group and settings.trace:
        raise BadRequest(
            f"cannot trace service {name}: it is a service group and sends no requests itself",
            hint=Hint(
                f"set 'trace' on {', '.join(settings.group)}; ",
                command("trace", name),
                " shows them all",
            ),
        )
    if name in settings.group or len({*settings.group}) < len(settings.group):
        raise BadRequest(f"service group {name} lists a service twice, or lists itself")


def _validate_ports(settings: ServiceSettings) -> None:
    name, ports = settings.name, settings.ports
    if (
        len({*ports}) < len(ports)
        or len(ports) > PORTS_MAX
        or not all(map(PROBE_NAME.fullmatch, ports))
    ):
        raise BadRequest(
            f"service {name} cannot have the ports {', '.join(ports)}",
            hint=f"use up to {PORTS_MAX} unique names made of a-z 0-9 - _",
        )
    if ports and settings.container:
        raise BadRequest(
            f"service {name} cannot set 'ports': a container uses the ports that it publishes",
            hint="remove 'ports'",
        )
    texts = [*settings.run, *settings.environment.values()]
    for check in (settings.ready, *settings.all_probes.values(), *settings.promises.values()):
        texts += [check.url, *check.command] if check else []
    texts += settings.writes.list if settings.writes else ()
    for place in PLACE.finditer(" ".join(texts)):
        if place[1] and ports and place[1] not in ports:
            raise BadRequest(
                f"service {name} has no port for {place[0]}", hint=f"its ports: {', '.join(ports)}"
            )


def _validate_promises(settings: ServiceSettings) -> None:
    name, writes, fresh = settings.name, settings.writes, settings.fresh
    for key, check in settings.promises.items():
        _validate_check(f"'{key}' of service {name}", check)
        if key in settings.probes:
            raise BadRequest(
                f"service {name} has both '{key}' and a probe with that name",
                hint="rename the probe",
            )
    if writes and not any(ID in word for word in writes.put.command):
        raise BadRequest(
            f"'writes' of service {name}: 'put' must contain {ID}", hint=f"./insert.sh {ID}"
        )
    if fresh and (not fresh.key or fresh.check.url.startswith("tcp:")):
        raise BadRequest(
            f"'fresh' of service {name} requires a key, and a response that can contain its value",
            hint="for example, the key /routes/canary, and http://127.0.0.1:{port}/canary",
        )
    if fresh and VALUE not in fresh.value:
        raise BadRequest(
            f"'fresh' of service {name}: the value must contain {VALUE}", hint=f"v{VALUE}"
        )
    for limit in settings.budget.limits:
        key = PROMISE_OF.get(limit, "")
        if key and key not in settings.promises:
            raise BadRequest(
                f"service {name} sets the limit {limit.removesuffix('_ms')} but has no '{key}' to "
                "measure it",
                hint=f"add '{key}', or remove the limit",
            )
        if limit == "two_leaders_max_ms" and len(settings.replica_names) <= 1:
            raise BadRequest(
                f"service {name} sets the limit two_leaders_max but has only one replica",
                hint="add 'replicas', or set 'leads' and the limit on a 'group'",
            )
        if not (key or settings.all_probes or writes or fresh):
            raise BadRequest(
                f"service {name} has a budget but no 'probe' to measure its outages",
                hint='probe: {http: "http://127.0.0.1:{port}/"}',
            )
