"""Refuses a drill that cannot work, before anything is broken. Pure.

    steps[3] kill n2: n2 is down since steps[1]

The check goes through the steps and relies only on what is certain (`expected`). After `kill
leader`, a `kill n1` is not refused, because another node may have led.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from fnmatch import fnmatchcase
from random import Random
from typing import Final

from msgspec.structs import fields

from conclave.cluster.management.condition import HINT, NODE, parse
from conclave.cluster.management.fault_commands import check_point, check_slow, impairment_of
from conclave.cluster.members.commands import check_node_options
from conclave.cluster.members.process_commands import signal_of
from conclave.cluster.methods.method import parse_params
from conclave.cluster.methods.nodes import OnNodes
from conclave.cluster.methods.table import METHODS
from conclave.cluster.model.document import CLIENT
from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.link_selector import part, resolve_links, side_of
from conclave.cluster.model.names import NAME
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.selector import resolve
from conclave.cluster.model.service_settings.validation import TAKEN_NAME
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES, FAKE_NODES_PATTERN, PARTS
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.data_loss import validate_data_steps
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.expected import ExpectedState
from conclave.tools.scenario.plan.file import describe_step
from conclave.tools.scenario.plan.notation import key_of
from conclave.tools.scenario.plan.service import is_traced, service_selectors, validate_services
from conclave.tools.scenario.plan.step import (
    COMPACTED,
    NEW_LEADER,
    Add,
    At,
    Command,
    Compact,
    DataStep,
    Every,
    Failpoint,
    Heal,
    Kill,
    Link,
    Parallel,
    Partition,
    Pause,
    Promote,
    Recover,
    Remove,
    Repeat,
    Replace,
    Restart,
    Restore,
    Resume,
    Shell,
    Sleep,
    Slow,
    Start,
    Step,
    Stop,
    Transfer,
    Wait,
    step_name,
)
from conclave.tools.scenario.plan.variable import as_written
from conclave.tools.settings.shell_command import shell_command

FIXED_RANDOM = Random(0)  # noqa: S311  only syntax and counts matter

ROUNDS_MAX: Final = 3
"""How many repetitions of a step are checked. Five nodes lose their quorum after three kills."""
FAULT_EXAMPLES: Final[Mapping[type[Step], str]] = {
    Link: "for example link: {ways: n1-n2, block: true}; or use delay, loss or profile",
    Slow: "for example slow: {nodes: n1, cpu: 20%}; or use fsync, disk or clock",
    Failpoint: "for example action: sleep, sleep: 200ms",
}
"""Hints for steps without a valid fault. Those of the supervisor show command-line options."""


def validate_drill(drill: Drill, names: Sequence[str], *, has_learners: bool = False) -> None:
    """Refuse a drill that cannot work on a cluster with these nodes.

    Raises:
        BadDrill: with the step and the reason.
    """
    try:
        validate_services(drill.services)
    except BadRequest as error:
        raise BadDrill(f"services: {error.message}", hint=error.advice, data=error.data) from error
    services = service_selectors(drill.services) | _kube_names(drill)
    expected = ExpectedState(
        list(names), services, is_known=not has_learners, has_writes=drill.workload.rate > 0
    )
    for number, step in enumerate(drill.setup):
        if not isinstance(step, Shell | Wait | Sleep):
            raise BadDrill(
                f"setup[{number}]: only commands, exec, expect, wait and sleep are allowed "
                "in 'setup'",
                hint=f"move {step_name(step)} to 'steps'",
                data={"key": f"setup[{number}]"},
            )
    _check_steps(drill.setup, "setup", expected)
    for _ in range(min(drill.repeat, ROUNDS_MAX)):
        _check_steps(drill.steps, "steps", expected)
    _check_steps(drill.always, "always", expected)
    validate_data_steps(drill)


def validate_new_cluster(drill: Drill, config: ClusterConfig) -> None:
    """Refuse a drill that cannot work on a new cluster with this configuration.

    Raises:
        BadDrill: as `validate_drill` and `refuse_unsupported`.
        NoSuchNode: the drill needs a service of a running cluster.
    """
    require_defined_services(drill, "the drill starts a new cluster, which")
    validate_drill(drill, config.names)
    validate_engine(drill, config)


def require_defined_services(drill: Drill, cluster: str) -> None:
    """Refuse a drill that needs a service of its cluster, which has none.

    Args:
        cluster: the subject of the message.

    Raises:
        NoSuchNode, BadDrill: with the name of the service.
    """
    for name, plan in drill.services.items():
        if not plan.added and name not in _kube_names(drill):
            raise NoSuchNode(
                f"{cluster} has no service {name!r}",
                hint=f"add 'run' to the drill's service {name}, or use a running cluster",
                data={"key": f"services.{name}"},
            )
        known = _kube_names(drill) | service_selectors(
            {key: each for key, each in drill.services.items() if key != name}
        )
        if unknown := [each for each in (*plan.depends_on, *plan.group) if each not in known]:
            key = "group" if unknown[0] in plan.group else "depends_on"
            raise BadDrill(
                f"services: {name} requires {unknown[0]}, which the drill does not define",
                hint=f"add {unknown[0]} to 'services'",
                data={"key": f"services.{name}.{key}"},
            )


def validate_engine(drill: Drill, config: ClusterConfig, traced: Collection[str] = ()) -> None:
    """Refuse a drill with a step that the cluster's engine does not support.

    Args:
        traced: the traced services that the cluster runs already.

    Raises:
        BadDrill: with the step and the reason.
    """
    if config.engine != "etcd":
        return
    certificates = config.tls.client_cert_auth or bool(config.tls.trusted_ca_file)
    selectors = service_selectors(
        {
            name: plan
            for name, plan in drill.services.items()
            if name in traced
            or plan.group
            or (plan.added and is_traced(plan, client_certificates=certificates))
        }
    )
    for path, steps in (("steps", drill.steps), ("always", drill.always)):
        refuse_unsupported(steps, path, client_links=config.relays_clients, traced=selectors)


def _kube_names(drill: Drill) -> frozenset[str]:
    """Return the parts and the fake nodes of the key `kubernetes`."""
    if drill.kubernetes is None:
        return frozenset()
    nodes = [f"fake-{number + 1}" for number in range(drill.kubernetes.nodes)]
    if drill.kubernetes.controllers is False:
        return frozenset({APISERVER.name})
    return frozenset({*PARTS, *nodes, *([FAKE_NODES] if nodes else [])})


def refuse_unsupported(
    steps: Iterable[Step], path: str, *, client_links: bool, traced: Collection[str] = ()
) -> None:
    """Refuse steps that a real etcd never supports.

    Args:
        client_links: clients connect through the relay.
        traced: the selectors of services that may be traced.

    Raises:
        BadDrill: with the step and the reason.
    """
    for number, step in enumerate(steps):
        place = f"{path}[{number}]"
        inner = step.branches if isinstance(step, Parallel) else [getattr(step, "steps", ())]
        for branch in inner:
            refuse_unsupported(branch, f"{place}.steps", client_links=client_links, traced=traced)
        if isinstance(step, Link) and step.answer and not _names_only(step.ways, traced):
            raise BadDrill(
                f"{place} {describe_step(step)}: the etcd engine supports injected error responses "
                "only for a traced service",
                hint="name a service with 'trace: true' (--trace), or use the conclave engine",
                data={"key": place},
            )
        if why := _unsupported(step, client_links):
            raise BadDrill(
                f"{place} {describe_step(step)}: the etcd engine does not support {why}",
                hint="remove the step, or use the conclave engine",
                data={"key": place},
            )


def _names_only(ways: Iterable[str], services: Collection[str]) -> bool:
    """Return whether each link selector has one of these services at an end."""
    # The service `db` is at an end of `db-n1` and of `n1:db,web`.
    patterns = [rf"(^|[-:,]){re.escape(name)}($|[-:,])" for name in services]
    return all(any(re.search(pattern, way) for pattern in patterns) for way in ways)


def _unsupported(step: Step, client_links: bool) -> str:
    """Return the fault of a step that can only be injected into conclave's own nodes; "" = none."""
    match step:
        case Slow():
            inner = ("fsync_ms", "disk", "clock_ms", "clock_rate")
            usual = {field.name: field.default for field in fields(Slow)}
            changed = [name for name in inner if getattr(step, name) != usual[name]]
            return f"{key_of(changed[0])} faults" if changed else ""
        case Failpoint():
            return "failpoints"
        case Kill(power_loss=True):
            return "power loss: etcd does not record what it has synced"
        case Link() if step.duplicate or step.reorder or step.corrupt:
            return "duplicated, reordered or corrupted data, which TCP repairs"
        case Link() if step.count and not step.answer:
            return "'count' without 'answer', because its links use TCP"
        # `client-n1,n2` has the ends `client`, `n1` and `n2`.
        case Link() if not client_links and any(CLIENT in re.split("[-:,]", w) for w in step.ways):
            return "faults on client links without `client-links: true`"
        case Partition() if not client_links and any(CLIENT in group for group in step.groups):
            return "faults on client links without `client-links: true`"
    return ""


def _check_steps(steps: Iterable[Step], path: str, expected: ExpectedState) -> None:
    for number, step in enumerate(steps):
        _check_step(step, f"{path}[{number}]", expected)


def _check_step(step: Step, path: str, expected: ExpectedState) -> None:
    match step:
        case Parallel():
            for number, branch in enumerate(step.branches):
                # The state that the other branches leave is not certain.
                fresh = replace(expected, is_known=False)
                fresh.all_may_run()
                _check_steps(branch, f"{path}.parallel[{number}]", fresh)
                expected.members_change = fresh.members_change
                expected.has_compacted = fresh.has_compacted
                expected.may_be_paused |= fresh.may_be_paused
            expected.forget_faults()
        case Repeat() | Every():
            for _ in range(min(step.times, ROUNDS_MAX) if isinstance(step, Repeat) else 2):
                _check_steps(step.steps, f"{path}.steps", expected)
        case At():
            _check_steps(step.steps, f"{path}.steps", expected)
        case _:
            try:
                _check_single(step, path, expected)
            except ClusterError as error:
                text = f"{path} {describe_step(step)}: {error.message}"
                raise BadDrill(text, hint=error.advice, data={"key": path}) from error


@contextmanager
def _with_example(step: Step) -> Iterator[None]:
    """Replace a hint about the options of a command with an example in the words of drill files."""
    try:
        yield
    except BadRequest as error:
        if error.advice and not error.advice.commands:
            error.advice = Hint(FAULT_EXAMPLES[type(step)])
        raise


def _check_single(step: Step, path: str, expected: ExpectedState) -> None:
    nodes = [_resolve_names(selector, expected) for selector in getattr(step, "nodes", ())]
    named = None if None in nodes else [name for names in nodes if names for name in names]
    _check_parameters(step, expected)
    if step == Start() or isinstance(step, Kill | Stop | Slow | Failpoint):
        expected.may_be_down = step != Start()
    match step:
        case Kill() | Stop() | Pause():
            _check_hit(step, named, path, expected)
        case Start() | Restart() if named is not None:
            expected.bring_back(named)
        case Start() | Restart() | Replace() | Restore() | Recover():
            expected.all_may_run()
        case Resume() | Heal():
            expected.repair(step)
        case Shell():
            expected.forget_faults()
        case Add() | Remove():
            expected.members_change = True
        case Partition():
            _check_majority(step, path, expected)
        case Compact():
            expected.has_compacted = True
        case Wait():
            if step.until not in (COMPACTED, NEW_LEADER):
                _check_condition(step.until, expected)
            expected.check_wait(step)


def _check_hit(
    step: Kill | Stop | Pause, named: Sequence[str] | None, path: str, expected: ExpectedState
) -> None:
    """`named` has the step's nodes; None = they are known only when it runs."""
    loses_disk = isinstance(step, Kill) and step.lose_disk  # also for nodes that are down
    is_harmless = isinstance(step, Kill) and step.is_harmless
    if named and expected.down.keys() >= {*named} and not (loses_disk or is_harmless):
        raise BadRequest(f"{named[0]} has been down since {expected.down[named[0]]}")
    ends = step.duration_ms is not None or getattr(step, "rolling", False)
    if not (ends or is_harmless):
        pauses = isinstance(step, Pause)
        expected.take_down(_words(step.nodes), path, pauses=pauses, adds=not loses_disk)
    elif expected.may_be_paused:  # it may end an earlier pause
        expected.all_may_run()


def _words(selectors: Iterable[str]) -> list[str]:
    return [word.strip() for selector in selectors for word in selector.split(",")]


def _check_condition(text: str, expected: ExpectedState) -> None:
    found = NODE.fullmatch(text.strip())
    try:
        parse(text)
    except BadRequest as error:
        if found is None:  # otherwise, the hint lists the states of a node
            error.advice = Hint(f"one of: {NEW_LEADER}, {COMPACTED}, {HINT}")
        raise
    name = found.groups()[-2] if found else ""
    if name not in expected.services and name.partition(".")[0] in expected.services:
        _resolve_names(name, expected)  # a role of a service without `leads`


def _check_parameters(step: Step, expected: ExpectedState) -> None:
    """Make the checks of the supervisor that need no cluster.

    Raises:
        ClusterError: as the command of the step.
    """
    clients, nodes = (CLIENT, *expected.services), expected.candidates()
    selectors = (step.to or "",) if isinstance(step, Transfer) else getattr(step, "nodes", ())
    services = [name for name in _words(selectors) if name in expected.services]
    if isinstance(step, Command) and not isinstance(step, DataStep):
        parse_params(step_name(step), step.params(0), METHODS[step_name(step)].params)
    if isinstance(step, OnNodes):
        check_node_options(step, services)
    match step:
        case Kill():
            signal_of(step)
        case Slow():
            with _with_example(step):
                check_slow(step, services[0] if services else "")
        case Promote() | Remove() | Replace() | Failpoint() | Transfer() if services:
            raise BadRequest(f"{services[0]} is a service, but {step_name(step)} requires a node")
        case Failpoint():
            with _with_example(step):
                check_point(step)
        case Link():
            for link in resolve_links(step.ways, nodes, FIXED_RANDOM, clients):
                # The hints about `answer` and `profile` name values, which a drill file shares.
                is_plain = step.answer is None and not step.profile
                with _with_example(step) if is_plain else nullcontext():
                    impairment_of(step, link)
        case Partition() if step.groups and _has_names_only(step, expected):
            part(step.groups, nodes, FIXED_RANDOM, clients)
        case Transfer(to=str(selector)):
            _resolve_names(selector, expected)
        case Shell():
            shell_command(as_written(step.command))


def _has_names_only(step: Partition, expected: ExpectedState) -> bool:
    """Return whether the groups of a partition are certain before it runs."""
    words = {word for group in step.groups for word in _words(group)}
    known = {*expected.names, *expected.services, CLIENT, "all"}
    return words <= known and not expected.members_change


def _resolve_names(selector: str, expected: ExpectedState) -> list[str] | None:
    """Return the nodes that a selector names; None = known only when the step runs.

    Raises:
        BadRequest: the selector is invalid.
        NoSuchNode: the cluster has no such node.
    """
    words = [word.strip() for word in selector.split(",")]
    if any(word in expected.services for word in words):
        for word in {*words} - {*expected.services}:
            _resolve_names(word, expected)
        return None
    nodes = expected.candidates()
    try:
        names = resolve(selector, nodes, FIXED_RANDOM)
    except NoSuchNode as error:
        if expected.members_change:
            return None
        if selector.partition(".")[0] in expected.services:
            error.advice = Hint("NAME.leader and NAME.followers require the service's 'leads' key")
        elif NAME.fullmatch(selector) and not TAKEN_NAME.fullmatch(selector):
            hint = f"if it is a service, the drill needs services: {{{selector}: {{}}}}"
            if fnmatchcase(selector, FAKE_NODES_PATTERN):
                hint = "for a fake node, the drill needs kubernetes: {nodes: NUMBER}"
            error.advice = Hint(hint)
        raise
    by_name = all(word in (*expected.names, "all") for word in words)
    return names if by_name else None


def _check_majority(step: Partition, path: str, expected: ExpectedState) -> None:
    clients = {CLIENT, *expected.services}
    groups = [
        {*side_of(group, expected.candidates(), FIXED_RANDOM, clients)} - clients
        for group in step.groups
    ]
    groups.append(set(expected.names).difference(*groups))  # nodes in no group form one more
    largest = len(expected.names) if step.shape else max(map(len, groups))
    expected.split_since = ""
    if largest < len(expected.names) and step.for_ms is None and not step.one_way:
        expected.cut_since = path
    if largest >= quorum_of(len(expected.names)) or step.one_way:
        return
    if step.for_ms is None:
        expected.split_since = path
    if not step.majority_lost:
        raise BadRequest(
            "no group has a majority, so no write can succeed",
            hint="add majority_lost: true if this is intended",
        )
