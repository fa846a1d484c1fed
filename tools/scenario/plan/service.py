"""The services of a drill or a scenario: the user's programs or containers beside the nodes.

    services:
      lockd:
        run: python lockd.py --port {port}
        ready: {http: "http://127.0.0.1:{port}/healthz", timeout: 10s}
        probe: {http: "http://127.0.0.1:{port}/lock", every: 50ms}
        budget: {unavailable_max: 2s}

The keys are those of `tools.settings.service_declaration`. This module adds what only
drill files have: variables, and services that the cluster runs already.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings.settings import (
    ROLES,
    ServiceBudget,
    ServiceSettings,
    start_order,
)
from conclave.cluster.model.service_settings.validation import SERVICES_MAX, validate
from conclave.tools.scenario.plan.position import at_key
from conclave.tools.scenario.plan.variable import LATE, for_shell, is_late, variables_in
from conclave.tools.settings import service_declaration
from conclave.tools.settings.service_declaration import ProbePlan, ReadyPlan, ServicePlan
from conclave.tools.settings.stand_in import in_pod_network

__all__ = ["ProbePlan", "ReadyPlan", "ServiceBudget", "ServicePlan"]

COMMANDS: Final = frozenset({"run", "command", "put", "list"})
"""The fields that the shell reads."""


def settings_of(name: str, plan: ServicePlan, *, has_images: bool = False) -> ServiceSettings:
    """Return the settings of a service that the drill starts.

    Args:
        has_images: programs stand in for images, so the service needs the pods' network.

    Raises:
        BadRequest: the entry cannot work.
    """
    late = {key: text for key, text in plan.env.items() if is_late(text)} if plan.run else {}
    env = variables_in(tuple(commands_of(plan)))
    env |= {key: text for key, text in plan.env.items() if key not in late}
    plain = _plain(msgspec.structs.replace(plan, env=env))
    run = (
        "".join(f"export {_shell_word(f'{key}={text}')}\n" for key, text in late.items())
        + plain.run
    )
    settings = service_declaration.settings_of(name, msgspec.structs.replace(plain, run=run))
    validate(settings)
    if has_images and plan.run and not (plan.deployment or part_of(plan)):
        return in_pod_network(settings, env)
    return settings


def _shell_word(text: str) -> str:
    """Return a word of the shell in which it replaces only `${KUBECONFIG}`."""
    variable = LATE["KUBECONFIG"]
    return f'"{variable}"'.join(map(shlex.quote, text.split(variable)))


def replicas_of(name: str, plan: ServicePlan) -> list[str]:
    """Return the names under which a service runs. A group runs nothing of its own."""
    numbered = [f"{name}-{number + 1}" for number in range(plan.replicas)]
    return [] if plan.group else numbered or [name]


def part_of(plan: ServicePlan) -> str:
    """The part of a Kubernetes control plane that a service runs; "" = it is something else."""
    match plan.run.split():
        case ["conclave", "kube", "exec", part, *_]:
            return part
        case _:
            return ""


def is_traced(plan: ServicePlan, *, client_certificates: bool) -> bool:
    """Return whether a drill traces a service that it adds. By default, it does so where the proxy
    changes neither the service's identity nor its certificates.

    Args:
        client_certificates: the cluster is conclave's own, and demands them.
    """
    if plan.trace is not None:
        return plan.trace
    return bool(plan.run) and not part_of(plan) and not client_certificates


def commands_of(part: object) -> Iterator[str]:
    """Yield the commands of a service and of its checks."""
    if isinstance(part, dict):
        for each in part.values():
            yield from commands_of(each)
    elif isinstance(part, msgspec.Struct):
        for name, value in msgspec.structs.asdict(part).items():
            yield from [value] if name in COMMANDS else commands_of(value)


def _plain(part: Any, field: str = "") -> Any:
    """Return a plan with plain texts. Commands keep `${NAME}`, which their shell replaces."""
    if isinstance(part, msgspec.Struct):
        values = msgspec.structs.asdict(part)
        return type(part)(**{name: _plain(value, name) for name, value in values.items()})
    if isinstance(part, dict):
        return {str(key): _plain(value) for key, value in part.items()}
    if isinstance(part, tuple):
        return tuple(map(_plain, part))
    if isinstance(part, str):
        return str(for_shell(part) if field in COMMANDS else part)
    return part


def service_order(plans: Mapping[str, ServicePlan]) -> list[str]:
    """Return the names, each after the services that it needs or groups.

    Raises:
        BadRequest: some need each other.
    """
    owners = {
        f"{name}-{n + 1}": name
        for name, plan in plans.items()
        for n in range(min(plan.replicas, SERVICES_MAX))
    }
    needs = {name: (*plan.depends_on, *plan.group) for name, plan in plans.items()}
    return start_order({name: [owners.get(each, each) for each in needs[name]] for name in needs})


def service_selectors(plans: Mapping[str, ServicePlan]) -> frozenset[str]:
    """Return the words with which steps may name services. A service of the cluster may have any
    replicas and roles."""
    words = set(plans)
    for name, plan in plans.items():
        count = plan.replicas if plan.added else SERVICES_MAX
        words |= {*plan.group, *(f"{name}-{number + 1}" for number in range(count))}
        if plan.leads or not plan.added:
            words |= {f"{name}.{role}" for role in ROLES}
    return frozenset(words)


def validate_services(plans: Mapping[str, ServicePlan]) -> None:
    """Refuse services that cannot work.

    Raises:
        BadRequest: with the name of the service.
    """
    with at_key("services"):
        service_order(plans)
    for name, plan in plans.items():
        with at_key(f"services.{name}"):
            _validate_service(name, plan)


def _validate_service(name: str, plan: ServicePlan) -> None:
    if plan.added:
        settings_of(name, plan)
        if plan.group and plan.trace is not None:
            raise BadRequest(
                f"service {name} is a group, so it cannot set 'trace'",
                hint=f"move 'trace' to its services, such as {plan.group[0]}",
            )
        if plan.probe is not None and plan.probes:
            raise BadRequest(
                f"service {name} cannot have both 'probe' and 'probes'",
                hint="move 'probe' into 'probes', and give it a name",
            )
    elif plan not in (
        ServicePlan(budget=plan.budget, trace=plan.trace, restart=each) for each in (None, "never")
    ):
        raise BadRequest(
            f"service {name} has no 'run', 'container' or 'group'",
            hint="an existing service of the cluster accepts only 'budget' and 'trace'",
        )
