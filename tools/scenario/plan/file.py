"""Reads and writes drill files and scenarios. Errors name the file, the line and the key.

    steps:
      - kill: leader                                # one value: the first field of the step
      - wait: {until: new leader, timeout: 5s}
      - {at: 10s, pause: any-follower, for: 2s}     # wrong: `for` belongs to the pause
      - repeat: 3
        steps: [{kill: "2 of followers"}, {sleep: 1s}, start, {wait: converged}]

`at`, `repeat`, `every` and `parallel` hold other steps. All others are in `step.STEP_TYPES`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

import msgspec
import yaml

from conclave.cluster.model.hints import Hint, command, then
from conclave.tools.kube.control_plane.part import FAKE_NODES_MAX
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Drill, KubernetesPlan
from conclave.tools.scenario.plan.jobs import read_jobs
from conclave.tools.scenario.plan.notation import (
    DURATION,
    fields_of,
    key_of,
    read_field,
    read_range,
    read_struct,
    write_struct,
)
from conclave.tools.scenario.plan.step import (
    NEW_LEADER,
    STEP_TYPES,
    At,
    Every,
    Exec,
    Parallel,
    Partition,
    Repeat,
    Step,
    Wait,
    step_name,
)
from conclave.tools.scenario.plan.variable import LATE, as_written
from conclave.tools.scenario.plan.yaml_value import YamlValue, open_tree
from conclave.tools.terminal.shell_words import as_argument
from conclave.transport.text_file import BadText, read_text
from conclave.transport.yaml_tree import read_yaml_text

SCHEMA: Final = "conclave/drill.v1"
CONDITIONS: Final = frozenset({"healthy", "ready", "leader", "no-leader", "converged", "down"})
"""Conditions that may stand as a key: `wait: {converged: true}`."""
REPEAT_MAX: Final = 100_000
STEP_LISTS: Final = frozenset({"setup", "steps", "always"})
FAKE_NODES_KEYS: Final = ("fake_nodes", "fake-nodes")
"""The spellings of `Cluster.kube` and `conclave kube up` for the key `nodes` of `kubernetes`."""
VALIDATE: Final = "drill.validate"
EXAMPLE: Final = Hint(command("drill.show", "leader-kill"), " prints an example")
Items = dict[str, YamlValue]
Some = TypeVar("Some")


def load_drill(
    path: Path,
    variables: Mapping[str, str] = os.environ,
    read: Callable[[Path], str] = read_yaml_text,
    *,
    kubernetes: bool = False,
    needs_steps: bool = True,
) -> Drill:
    """Read the drill in a file.

    Args:
        read: returns the text of the file.
        kubernetes, needs_steps: as for `read_drill`.

    Raises:
        BadDrill: the file cannot be read, or is no drill.
    """
    text = text_of(path, command("drill.ls"), read)
    with hinting(edit_hint(VALIDATE, path) if text.strip() else EXAMPLE):
        return read_drill(
            text, path.name, variables, kubernetes=kubernetes, needs_steps=needs_steps
        )


@contextmanager
def hinting(hint: Hint) -> Iterator[None]:
    """Give this hint to a `BadDrill` that has none."""
    try:
        yield
    except BadDrill as error:
        error.advice = error.advice or hint
        raise


def edit_hint(method: str, path: Path) -> Hint:
    """Return the hint for a mistake in a file, which the command `method` checks."""
    return then("edit the file", command(method, as_argument(path)))


def text_of(path: Path, hint: Hint, read: Callable[[Path], str] = read_text) -> str:
    """Return the text of a file.

    Args:
        hint: the next command if there is no such file.

    Raises:
        BadDrill: the file cannot be read.
    """
    try:
        return read(path)
    except BadText as error:
        raise BadDrill(error.message, hint=error.hint) from error
    except OSError as error:
        raise BadDrill(f"cannot read {path}: {error.strerror}", hint=hint) from error


def read_drill(
    text: str,
    file: str,
    variables: Mapping[str, str],
    *,
    kubernetes: bool = False,
    needs_steps: bool = True,
) -> Drill:
    """Read a drill. Without the key `name`, it gets the name of the file.

    Args:
        kubernetes: the drill gets a control plane, even if its text asks for none.
        needs_steps: False = the caller adds the steps.

    Raises:
        BadDrill: with file, line, key and the values that are allowed there.
    """
    source = open_tree(text, file, variables)
    given = source.items().get("kubernetes")
    plane = (given and _kubernetes(given)) or (KubernetesPlan() if kubernetes else None)
    if plane:
        source = open_tree(text, file, {**variables, **LATE})
    items = source.items()
    items.pop("kubernetes", None)
    schema = items.pop("schema", None)
    if schema is not None and schema.text() != SCHEMA:
        raise schema.wrong(f"unknown schema {schema.text()!r}; this version reads {SCHEMA}")
    known = fields_of(Drill)
    values: dict[str, Any] = {"name": source.file.partition(".")[0], "kubernetes": plane}
    for key, inner in items.items():
        if key not in known:
            raise inner.unknown("key", key, [*known, "schema"])
        try:
            values[known[key].name] = _reader(key, known[key])(inner)
        except BadDrill as error:
            if hint := _port_hint(error.data.get("variable"), items.get("services")):
                error.advice = Hint(hint)
            raise
    for name in ("name", "title"):  # which only reports show
        values[name] = as_written(values.get(name, ""))
    if "/" in values["name"] or values["name"].startswith("."):
        raise items.get("name", source).wrong(
            f"invalid name {values['name']!r}: it must not contain '/' or start with '.'"
        )
    if not values.setdefault("steps", ()) and needs_steps:
        raise items.get("steps", source).wrong(
            "the drill has no steps: 'steps' is missing or empty", hint=EXAMPLE
        )
    return Drill(**values)


def _port_hint(variable: str | None, services: YamlValue | None) -> str:
    """Return the hint for an unset variable that holds a port of a service; "" = it does not."""
    if not (variable and services and services.is_mapping):
        return ""
    names = "|".join(re.escape(name.replace("-", "_").upper()) for name in services.items())
    # For a service `db`: DB_PORT, DB_2_PORT, DB_PORT_PEER, DB_ANNOUNCE_PEER.
    if not re.fullmatch(rf"({names})(_\d+)?_(PORT|(PORT|ANNOUNCE)_\w+)", variable):
        return ""
    return (
        f"in a step, write ${variable} without braces: conclave sets it when the command runs; "
        "in a service, {port} is its own port"
    )


def _reader(key: str, field: msgspec.structs.FieldInfo) -> Callable[[YamlValue], Any]:
    if key == "setup":
        return _setup
    if key == "jobs":
        return partial(_parse, read=read_jobs)
    return read_steps if key in STEP_LISTS else partial(read_field, field)


def _kubernetes(source: YamlValue) -> KubernetesPlan | None:
    """Read `true`, `false`, a number of nodes, or a mapping."""
    if source.is_list or (source.is_scalar and not source.is_empty):
        text = "" if source.is_list else source.text().lower()
        if text in ("true", "false"):
            return KubernetesPlan() if text == "true" else None
        if not text.isdecimal():
            raise source.wrong("expected true, false, or keys such as {nodes: 3}")
        items = {"nodes": source}
    else:
        items = source.items()
    known = fields_of(KubernetesPlan)
    values: dict[str, Any] = {}
    for key, inner in items.items():
        name = "nodes" if key in FAKE_NODES_KEYS else key
        if name not in known:
            raise inner.unknown("key", key, known)
        if name in values:
            raise inner.wrong("the number of nodes is specified twice")
        values[name] = read_field(known[name], inner)
        if name == "nodes" and values[name] > FAKE_NODES_MAX:
            raise inner.wrong(f"a control plane supports at most {FAKE_NODES_MAX} fake nodes")
    return KubernetesPlan(**values)


def read_steps(source: YamlValue) -> tuple[Step, ...]:
    """Read a list of steps, or a single one."""
    return tuple(map(read_step, source.elements() if source.is_list else [source]))


def _setup(source: YamlValue) -> tuple[Step, ...]:
    """Read steps of which a text is a command: `setup: ./prepare.sh`."""
    return tuple(
        read_struct(Exec, each) if each.is_scalar else read_step(each)
        for each in (source.elements() if source.is_list else [source])
    )


def read_step(source: YamlValue) -> Step:
    """Read a step: its name, or a mapping from its name to its keys."""
    if source.is_scalar:
        return _read_simple_step(
            source.text(), YamlValue(source.file, _null_node(), {}, {}, source.path, source.line)
        )
    return _step(source.items(), source)


def _step(items: Items, source: YamlValue) -> Step:
    for word, compound in COMPOUND.items():
        if word in items:
            return compound(items.pop(word), items, source)
    if len(items) != 1:
        names = ", ".join(items) or "nothing"
        raise source.wrong(
            f"a step must have exactly one name, found: {names}; check dashes and braces"
        )
    ((word, value),) = items.items()
    return _read_simple_step(word, value if word in STEP_TYPES else source)


def _read_simple_step(word: str, value: YamlValue) -> Step:
    if word not in STEP_TYPES:
        raise value.unknown("step", word, [*STEP_TYPES, *COMPOUND])
    if word == "wait" and value.is_mapping:
        return _wait(value)
    step = read_struct(STEP_TYPES[word], value)
    return _partition(step, value) if isinstance(step, Partition) else step


def _wait(source: YamlValue) -> Wait:
    """Read `{until: ready, timeout: 3s}`, or a condition as a key: `{converged: true, timeout:
    3s}`."""
    known = fields_of(Wait)
    items = source.items()
    named = [key for key in items if key in CONDITIONS]
    if len(named) != 1 or "until" in items:
        return read_struct(Wait, source)
    value = items.pop(named[0])
    words = {"true": named[0], "new": NEW_LEADER if named[0] == "leader" else ""}
    until = words.get(value.text())
    if not until:
        raise value.unknown("value", value.text(), ["true", "new"])
    for key, inner in items.items():
        if key not in known:
            raise inner.unknown("key", key, known)
    values = {known[key].name: read_field(known[key], inner) for key, inner in items.items()}
    return Wait(until=until, **values)


def _partition(step: Partition, source: YamlValue) -> Partition:
    """Accept the command line's forms `ring` and `n1/n2,n3` as groups."""
    match step.groups:
        case (("ring" | "bridge" as shape,),):
            return msgspec.structs.replace(step, groups=(), shape=shape)
        case ((text,),) if "/" in text:
            groups = tuple((group.strip(),) for group in text.split("/"))
            return msgspec.structs.replace(step, groups=groups)
    if bool(step.groups) == bool(step.shape):
        raise source.wrong("a partition requires either groups or a shape")
    return step


def _read_block_steps(items: Items, source: YamlValue) -> tuple[Step, ...]:
    """Read the steps beside `at`, `repeat` or `every`: the key `steps`, or one step."""
    if set(items) == {"steps"}:
        return read_steps(items["steps"])
    return (_step(items, source),)


def _parallel(value: YamlValue, items: Items, source: YamlValue) -> Step:
    if items:
        raise source.wrong(f"{next(iter(items))!r} cannot be combined with 'parallel'")
    return Parallel(branches=tuple(map(read_steps, value.elements())))


def _repeat(value: YamlValue, items: Items, source: YamlValue) -> Step:
    text = value.text()
    if not text.isdecimal() or not 1 <= int(text) <= REPEAT_MAX:
        raise value.wrong(f"{text!r} is not a number from 1 to {REPEAT_MAX}")
    return Repeat(times=int(text), steps=_read_block_steps(items, source))


def _at(value: YamlValue, items: Items, source: YamlValue) -> Step:
    return At(at_ms=_duration(value), steps=_read_block_steps(items, source))


def _every(value: YamlValue, items: Items, source: YamlValue) -> Step:
    """Read `3s..8s`, or one duration."""
    least_ms, most_ms = _parse(value, read_range)
    if "for" not in items:
        raise source.wrong("'for' is missing: add the total duration, such as for: 30s")
    period = _duration(items.pop("for"))
    body = _read_block_steps(items, source)
    return Every(least_ms=least_ms, most_ms=most_ms, for_ms=period, steps=body)


COMPOUND: Final[Mapping[str, Callable[[YamlValue, Items, YamlValue], Step]]] = {
    "parallel": _parallel,
    "repeat": _repeat,
    "at": _at,
    "every": _every,
}


def _duration(source: YamlValue) -> float:
    return _parse(source, DURATION.read)


def _parse(source: YamlValue, read: Callable[[str], Some]) -> Some:
    """Convert the text of a value. A ValueError becomes an error with its position."""
    try:
        return read(source.text())
    except ValueError as error:
        raise source.wrong(str(error)) from error


def _null_node() -> yaml.Node:
    return yaml.ScalarNode("tag:yaml.org,2002:null", "")


# Writing.


class DrillDumper(yaml.SafeDumper):
    """A YAML writer that uses braces only for mappings with several short values."""

    def represent_mapping(self, tag: str, mapping: Any, flow_style: bool | None = None) -> Any:
        node = super().represent_mapping(tag, mapping, flow_style)
        node.flow_style = node.flow_style and len(node.value) > 1
        return node


def write_drill(drill: Drill) -> str:
    """Return the YAML from which `read_drill` makes the same drill, with the same variables."""
    style: dict[str, Any] = {"sort_keys": False, "allow_unicode": True, "width": 100}
    return str(
        yaml.dump(drill_document(drill), Dumper=DrillDumper, default_flow_style=None, **style)
    )


def drill_document(drill: Drill) -> dict[str, Any]:
    """Return the drill as the keys and values of its file."""
    steps = {name: write_steps(getattr(drill, name)) for name in STEP_LISTS}
    written = write_struct(Drill, drill)
    if drill.kubernetes == KubernetesPlan():
        written["kubernetes"] = True
    return {"schema": SCHEMA} | {key: steps.get(key, value) for key, value in written.items()}


def write_steps(steps: tuple[Step, ...]) -> list[Any]:
    """Return steps as they stand in a file."""
    return [write_step(step) for step in steps]


def write_step(step: Step) -> Any:
    """Return a step as it stands in a file."""
    match step:
        case Parallel():
            return {"parallel": [write_steps(branch) for branch in step.branches]}
        case Repeat():
            return {"repeat": step.times, "steps": write_steps(step.steps)}
        case At():
            return {"at": DURATION.write(step.at_ms), "steps": write_steps(step.steps)}
        case Every():
            bounds = [DURATION.write(bound) for bound in (step.least_ms, step.most_ms)]
            period = DURATION.write(step.for_ms)
            return {"every": "..".join(bounds), "for": period, "steps": write_steps(step.steps)}
    written = write_struct(type(step), step)
    first = key_of(next(iter(msgspec.structs.fields(step))).name) if written else ""
    if not written:
        return step_name(step)
    return {step_name(step): written[first] if set(written) == {first} else written}


def describe_step(step: Step) -> str:
    """Return the step in one line, as on the command line: `link leader-followers delay 20ms loss
    5%`."""
    written = write_struct(type(step), step)
    first = key_of(next(iter(msgspec.structs.fields(step))).name) if written else ""
    words = [step_name(step)]
    for key, value in written.items():
        words += [] if key == first else [key]
        words += [] if value is True else [_flat(value, "/" if key == "groups" else ",")]
    return " ".join(words)


def _flat(value: Any, between: str) -> str:
    if isinstance(value, list):
        return between.join(_flat(each, ",") for each in value)
    return "false" if value is False else str(value)
