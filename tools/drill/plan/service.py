"""The services of a drill: programs of the user that run beside the nodes, or containers.

    services:
      lockd:
        run: python lockd.py --port {port}
        ready: {http: "http://127.0.0.1:{port}/healthz", timeout: 10s}
        probe: {http: "http://127.0.0.1:{port}/lock", every: 50ms}
        budget: {unavailable_max: 2s}

`settings_of` translates such an entry into the settings that the supervisor takes.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from conclave.cluster.errors import BadRequest
from conclave.cluster.service_settings import (
    URL,
    Check,
    ServiceSettings,
    build_settings,
    read_check,
    start_order,
    validate,
)
from conclave.tools.drill.plan.variable import as_written, variables_in


class ReadyPlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The drill waits until the service passes this check. It takes one of the first three keys."""

    http: str = ""
    """A URL that answers with status 200 to 399."""
    tcp: str = ""
    """`HOST:PORT` that accepts connections."""
    command: str = ""
    """A command with exit code 0."""
    timeout_ms: float = 10_000.0
    """Give up after this time."""


class ProbePlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """This check is repeated to measure outages, failures and waiting times. It takes one of the
    first three keys."""

    http: str = ""
    """A URL that answers with status 200 to 399."""
    tcp: str = ""
    """`HOST:PORT` that accepts connections."""
    command: str = ""
    """A command with exit code 0."""
    every_ms: float = 100.0
    """Time between two probes on average. Each comes at an irregular moment, also if earlier ones
    are not answered yet."""
    timeout_ms: float = 1_000.0
    """A probe without an answer fails after this time."""


class ServiceBudget(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What the drill may cost the users of the service. Without a value, there is no limit."""

    unavailable_max_ms: float | None = None
    """The longest outage."""
    unavailable_total_ms: float | None = None
    """All outages together."""
    failed_max: float | None = None
    """Share of failed requests in the whole drill."""
    p99_max_ms: float | None = None
    """How long 99 % of the requests may take while faults are active."""


class ServicePlan(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Your own program. `{port}` stands for its port, also in checks."""

    run: str = ""
    """The command. Default: the cluster already has a service of this name."""
    container: str = ""
    """A container that runs already, instead of a command: its name, such as `shop-1` or
    `podman:shop-1`. The drill leaves it running."""
    port: int = 0
    """Default: a free port; for a container, the first that it publishes."""
    env: dict[str, str] = {}
    """Environment variables, beside those that tell where the cluster is."""
    depends_on: tuple[str, ...] = ()
    """Services that are started before it."""
    ready: ReadyPlan | None = None
    """When the service is ready."""
    probe: ProbePlan | None = None
    """What its users ask of it."""
    probes: dict[str, ProbePlan] = {}
    """Several probes by name, such as `read` and `write`, instead of `probe`. The budget holds for
    each."""
    budget: ServiceBudget = ServiceBudget()
    """What the drill may cost its users."""

    @property
    def added(self) -> bool:
        """Whether the drill adds it to the cluster, and removes it at the end."""
        return bool(self.run or self.container)


def settings_of(name: str, plan: ServicePlan) -> ServiceSettings:
    """Return the settings of a service that the drill starts.

    Raises:
        BadRequest: the entry cannot work.
    """
    ready = plan.ready or ReadyPlan()
    settings = build_settings(
        name,
        str(as_written(plan.run)) if plan.run else (),  # the shell replaces the variables
        container=plan.container,
        port=plan.port,
        env=_variables_of_commands(plan) | {k: str(value) for k, value in plan.env.items()},
        ready=_check_text(plan.ready) if plan.ready else None,
        ready_timeout_ms=ready.timeout_ms,
        depends_on=plan.depends_on,
    )
    settings = msgspec.structs.replace(
        settings,
        probe=_check(plan.probe) if plan.probe else None,
        probes={each: _check(probe) for each, probe in plan.probes.items()},
    )
    validate(settings)
    return settings


def validate_services(plans: Mapping[str, ServicePlan]) -> None:
    """Refuse services that cannot work.

    Raises:
        BadRequest: with the name of the service.
    """
    start_order({name: plan.depends_on for name, plan in plans.items()})
    for name, plan in plans.items():
        if plan.added:
            settings_of(name, plan)
            if plan.probe is not None and plan.probes:
                raise BadRequest(
                    f"service {name} has 'probe' and 'probes'",
                    hint="move the first one to 'probes', and give it a name",
                )
            if plan.probe is None and not plan.probes and plan.budget != ServiceBudget():
                raise BadRequest(
                    f"service {name} has a budget and no 'probe' that measures its outages",
                    hint='probe: {http: "http://127.0.0.1:{port}/"}',
                )
        elif plan != ServicePlan(budget=plan.budget):
            raise BadRequest(
                f"service {name} has no 'run' and no 'container'",
                hint="without them, it is a service of the cluster, and only 'budget' is allowed",
            )


def _with_scheme(scheme: str, address: str) -> str:
    return f"{scheme}://{address}" if address and not URL.match(address) else address


def _check(plan: ProbePlan) -> Check:
    return read_check(_check_text(plan), every_ms=plan.every_ms, timeout_ms=plan.timeout_ms)


def _variables_of_commands(plan: ServicePlan) -> dict[str, str]:
    """Return the variables in the commands of a service, for the shell that runs them."""
    checks = (plan.ready, plan.probe, *plan.probes.values())
    commands = (check.command for check in checks if check is not None)
    return variables_in((plan.run, *commands))


def _check_text(plan: ReadyPlan | ProbePlan) -> str:
    texts = [_with_scheme("http", plan.http), _with_scheme("tcp", plan.tcp), plan.command]
    given = [text for text in texts if text]
    if len(given) != 1:
        raise BadRequest(
            "a check takes one of the keys http, tcp and command",
            hint='http: "http://127.0.0.1:{port}/"',
        )
    return str(as_written(given[0]) if plan.command else given[0])
