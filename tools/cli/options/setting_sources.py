"""Adds to an error of `conclave up` where the settings that it concerns come from.

An error concerns the settings that its `data` lists. Those of a node or a real etcd arrive as text,
so an error also concerns a setting if it has the option or a path that the user gave. If a start
fails and names no setting, those that differ from the remembered ones are the suspects.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import click
from click.core import ParameterSource

from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    PortHeld,
    StartFailed,
    WaitTimeout,
)
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.settings.config import OF_SEED_STATE, ClusterConfig, load
from conclave.cluster.settings.engine_defaults import default_config
from conclave.tools.cli.framework.command import option_name
from conclave.tools.cli.framework.errors import failure_behind
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.framework.settings import origin
from conclave.tools.settings.cluster_options.config import SIZES
from conclave.tools.settings.cluster_options.limits import TICKS

PRESET = (ParameterSource.ENVIRONMENT, ParameterSource.DEFAULT_MAP)
FIELDS: Mapping[str, str] = {"size": "nodes", "ports": "port_base", **TICKS}
"""The options whose field of `ClusterConfig` has another name."""
FIXED = (
    "nodes",
    "engine",
    "first_leader",
    "ephemeral",
    "seed_path",
    "seed_identity",
    *OF_SEED_STATE,
)
"""No option of `up` changes these once they are remembered."""
PLAIN = ("timeout", "data")
"""Many errors name these, whatever their cause is."""
NOT_REMEMBERED = "these new settings are not remembered, because the start has failed:"


class Setting(NamedTuple):
    """One option with its value."""

    flag: str
    field: str
    value: Any
    source: str
    """A sentence that says where the value comes from, and how to change it."""
    is_typed: bool = False
    is_remembered: bool = False


def preset_options(ctx: click.Context) -> set[str]:
    """The options that come from the environment or a settings file."""
    return {name for name in ctx.params if ctx.get_parameter_source(name) in PRESET}


@contextmanager
def naming_sources(ctx: click.Context, cluster: str) -> Iterator[None]:
    """Add the sources to the cause of an error in the block."""
    try:
        yield
    except (BadRequest, Conflict, StartFailed, WaitTimeout, Failure, click.UsageError) as error:
        if isinstance(error, click.UsageError):
            error.ctx = error.ctx or ctx
        failure = failure_behind(error, ctx.ensure_object(Session))
        if not (lines := sources(ctx, cluster, error, failure.message)):
            raise
        failure.cause = "\n".join(filter(None, (failure.cause, *lines)))
        if failure is error:
            raise
        raise failure from error


def sources(ctx: click.Context, cluster: str, error: Exception, message: str) -> list[str]:
    """A line for each setting that an error concerns."""
    path = Path(ctx.params["data"] or describe(cluster).directory, "cluster.json")
    found = None
    with suppress(ClusterError):  # that may be the error
        found = None if ctx.params["ephemeral"] else load(path, falls_back=True)
    stored = found[0] if found else None
    settings = [*_settings(ctx, cluster, stored, path)]
    listed = _listed_in(error)
    named = [each for each in settings if each.field in listed or _mentions(message, each)]
    lines = [each.source for each in named if not (each.is_typed and _is_obvious(message, each))]
    if (
        stored
        and isinstance(error, StartFailed | WaitTimeout)
        and all(each.field in PLAIN for each in named)
    ):
        suspects = [each.source for each in settings if _is_new(each, stored)]
        lines += [NOT_REMEMBERED, *suspects] if suspects else []
    return lines


def _listed_in(error: Exception) -> list[str]:
    """The fields of `ClusterConfig` that an error is about."""
    if isinstance(error, PortHeld):
        return ["port_base"]
    if isinstance(error, WaitTimeout):
        return ["timeout"]
    listed = error.data.get("settings") if isinstance(error, ClusterError | Failure) else None
    return listed if isinstance(listed, list) else []


def _settings(
    ctx: click.Context, cluster: str, stored: ClusterConfig | None, path: Path
) -> Iterator[Setting]:
    """The settings that do not have their default value."""
    remembered = _values(stored) if stored else {}
    usual = _values(default_config(stored.name, stored.engine)) if stored else {}
    preset = preset_options(ctx)
    has_typed_size = any(ctx.params[name] and name not in preset for name in SIZES)
    for parameter in ctx.command.params:
        name = str(parameter.name)
        field, given = FIELDS.get(name, name), ctx.params.get(name)
        flag = "the size" if name == "size" else max(parameter.opts, key=len)
        if name in SIZES and name in preset and has_typed_size:
            continue
        if given not in (None, ()) and ctx.get_parameter_source(name) != ParameterSource.DEFAULT:
            source = f"{flag} comes from {origin(ctx, parameter)}"
            yield Setting(flag, field, given, source, is_typed=name not in preset)
        elif name == "seed_path" and remembered.get(field):
            source = f"{flag} is remembered in {path}; until there is data, it accepts another file"
            yield Setting(flag, field, remembered[field], source, is_remembered=True)
        elif field not in FIXED and remembered.get(field) != usual.get(field):
            change = _change_of(parameter).on(cluster)
            source = f"{flag} is remembered in {path}; to change it: {change}"
            yield Setting(flag, field, remembered[field], source, is_remembered=True)


def _change_of(option: click.Parameter) -> Hint:
    """The command that changes a remembered option."""
    if option.secondary_opts:
        return command("up", **{option.secondary_opts[0].removeprefix("--"): True})
    return command("up", **{option_name(option): "VALUE"})


def _values(config: ClusterConfig) -> dict[str, Any]:
    document = config.document()
    return {**document.pop("tls"), **document}


def _is_new(setting: Setting, stored: ClusterConfig) -> bool:
    given, values = setting.value, _values(stored)
    if setting.is_remembered or setting.field in FIXED or setting.field not in values:
        return False
    if setting.field in TICKS.values():
        given = round(given / stored.tick_ms)
    elif isinstance(given, tuple):
        given = ",".join(given)
    return given not in (values[setting.field], str(values[setting.field]))


def _is_obvious(message: str, typed: Setting) -> bool:
    return typed.flag in message or typed.field in PLAIN


def _mentions(message: str, setting: Setting) -> bool:
    flag = setting.flag
    patterns = [
        rf"{flag}(?![\w-])",
        *(re.escape(part) for part in re.split("[,=]", str(setting.value)) if part[:1] == "/"),
    ]
    if "-" in (words := flag.removeprefix("--")):  # a single word may have any meaning
        patterns.append(rf"(?<![\w-]){words.replace('-', '[-_ ]')}s?\b")
    return any(re.search(pattern, message) for pattern in patterns)
