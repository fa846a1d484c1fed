"""The settings of a service (a program of the user), with the checks that show whether it works.

    ServiceSettings(name="lockd", run=["python", "lockd.py", "--port", "{port}"],
                    ready="http://127.0.0.1:{port}/healthz", probe="http://127.0.0.1:{port}/lock")

A check is a URL, `tcp://HOST:PORT` or a command. `{port}` stands for the port of the service.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

import msgspec

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.state import RestartPolicy

PORT = "{port}"
REPLICA = "{replica}"
ID = "{id}"
VALUE = "{value}"
URL = re.compile(r"[a-z]+://")
"""The beginning of a check that is no command."""
ROLES = ("leader", "followers")
"""Selectors after the name of a group and a dot."""
NO_PLACES: Mapping[str, int] = {}


class Check(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """A check of a service: an HTTP request, a connection or a command."""

    url: str = ""
    """`http://…`, `https://…` or `tcp://HOST:PORT`. Without `ca_file`, any certificate is
    accepted."""
    command: tuple[str, ...] = ()
    """Succeeds with exit code 0. Used if `url` is empty."""
    status: int = 0
    """Expected status of the HTTP response; 0 = any from 200 to 399."""
    contains: str = ""
    """Text that the body of the HTTP response must contain."""
    body: str = ""
    """JSON to POST; "" = the request is a GET."""
    token_file: str = ""
    """File with the request's bearer token. Requires `ca_file`."""
    ca_file: str = ""
    """The certificate must be signed by this CA."""
    every_ms: float = 100.0
    timeout_ms: float = 1_000.0


class Writes(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The commands that write through a service, and list the stored writes at the end of a
    drill."""

    put: Check
    """A command that writes `{id}`."""
    list: tuple[str, ...]
    """A command that prints all ids, one on each line."""


class Fresh(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A key that a drill writes, and the check whose response must contain its value."""

    key: str
    check: Check
    value: str = VALUE
    """The value to write. `{value}` is replaced by a new number each time."""


class ServiceBudget(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Limits on a drill's impact on the service's users. An unset limit is not checked.

    Lost and duplicated writes are never allowed and need no budget.
    """

    unavailable_max_ms: float | None = None
    """The longest outage."""
    unavailable_total_ms: float | None = None
    """The total duration of all outages."""
    failed_max: float | None = None
    """Fraction of failed requests in the drill. Failures before the first fault do not count."""
    p99_max_ms: float | None = None
    """The highest acceptable p99 latency while faults are active."""
    two_leaders_max_ms: float | None = None
    """The longest time with two leaders (split brain). This limit defaults to 1 s."""
    no_leader_max_ms: float | None = None
    """The longest time without a leader."""
    stale_max_ms: float | None = None
    """The longest time from a commit until the service returns its value."""

    @property
    def limits(self) -> dict[str, float]:
        """The fields that have a value."""
        values = msgspec.structs.asdict(self)
        return {name: limit for name, limit in values.items() if limit is not None}


class ServiceSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One service, as it is stored, and sent to the supervisor."""

    name: str
    run: tuple[str, ...] = ()
    container: str = ""
    """An already running container, instead of a program: its name or ID, optionally with its
    engine, such as `podman:shop-1`."""
    port: int = 0
    """0 = a free one, which is then kept; for a container, the first that it publishes."""
    directory: str = "/"
    environment: dict[str, str] = {}
    """Variables in addition to those of the supervisor and of the cluster."""
    ready: Check | None = None
    """None = the service is ready as soon as it runs."""
    ready_timeout_ms: float = 10_000.0
    probe: Check | None = None
    """Repeated to measure outages; None = they are not measured."""
    probes: dict[str, Check] = {}
    """Several probes by name, instead of one."""
    restart: RestartPolicy = "never"
    depends_on: tuple[str, ...] = ()
    """Services that are started before it, and stopped after it."""
    parts: str = ""
    """A pattern of names, such as `fake-*`, for which the service itself takes commands
    (`cluster.members.parts`)."""
    caches: bool = False
    """The service caches keys, and must restart after a restore."""
    replicas: int = 0
    """Number of replicas, named `NAME-1` and so on; 0 = one instance, named `NAME`."""
    group: tuple[str, ...] = ()
    """Other services that are its replicas, instead of a program."""
    ports: tuple[str, ...] = ()
    """Names of ports that other services reach through the supervisor."""
    leads: Check | None = None
    """Succeeds on a replica that claims to be the leader."""
    writes: Writes | None = None
    fresh: Fresh | None = None
    trace: bool = False
    """The service connects through the proxy, which records its requests."""
    budget: ServiceBudget = ServiceBudget()
    """The limits for drills that set none of their own."""

    @property
    def replica_names(self) -> tuple[str, ...]:
        """The names of its replicas. Without replicas, the service's own name."""
        numbered = tuple(f"{self.name}-{number + 1}" for number in range(self.replicas))
        return self.group or numbered or (self.name,)

    @property
    def promises(self) -> Mapping[str, Check]:
        """The checks of `leads`, `writes` and `fresh`, as far as it has them."""
        checks = {
            "leads": self.leads,
            "writes": self.writes.put if self.writes else None,
            "fresh": self.fresh.check if self.fresh else None,
        }
        return {key: check for key, check in checks.items() if check is not None}

    @property
    def all_probes(self) -> Mapping[str, Check]:
        """Its probes by name. The setting `probe` has the name ""."""
        return self.probes if self.probe is None else {"": self.probe, **self.probes}


def start_order(needs: Mapping[str, Sequence[str]]) -> list[str]:
    """The names in the given order, but each after those that it needs.

    Args:
        needs: name → names. Those that are not among the keys are left out.

    Raises:
        BadRequest: some need each other.
    """
    found = list[str]()

    def add(name: str, above: tuple[str, ...]) -> None:
        if name in above:
            raise BadRequest(f"dependency cycle between services: {' → '.join((*above, name))}")
        if name in needs and name not in found:
            for needed in needs[name]:
                add(needed, (*above, name))
            found.append(name)

    for name in needs:
        add(name, ())
    return found


def filled(words: Sequence[str], port: int, places: Mapping[str, int] = NO_PLACES) -> list[str]:
    """Words with `{port}` and these other placeholders replaced. Other braces are left alone."""
    found = list(words)
    for place, number in {PORT: port, **places}.items():
        found = [word.replace(place, str(number)) for word in found]
    return found
