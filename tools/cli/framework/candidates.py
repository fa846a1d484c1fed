"""Gives each candidate of a `NotExact` its command: the user's own, with that state.

    snapshot restore latest --at 10m --yes  ──►  conclave snapshot restore latest --yes --rev 4711

The values come from click's parser, before their conversion, so `5s` stays `5s`. Options from
variables and settings files are not repeated, because they apply to the next command too.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

import click

from conclave.cluster.model.backup import Candidate
from conclave.cluster.model.hints import joined
from conclave.tools.cli.framework.errors import PROGRAM
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session

LEFT_OUT: Final = frozenset({"--at", "--rev", "--history", "--password"})


def add_commands(failure: Failure, ctx: click.Context, session: Session) -> None:
    """Add the commands to a failure of a command that can choose a state."""
    if not any("--history" in each.opts for each in ctx.command.params):
        return
    candidates: Any = failure.data.get("candidates", ())
    named = [{**each, "command": command_of(each, ctx, session)} for each in candidates]
    failure.data["candidates"] = named
    failure.choices = [f"{each['command']}  # {each['text']}" for each in named]


def command_of(candidate: Candidate, ctx: click.Context, session: Session) -> str:
    """The command line for one candidate. It has no password."""
    left_out = LEFT_OUT | {"--from"} if candidate["source"] else LEFT_OUT
    words: list[str] = []
    arguments: list[str] = []
    options: list[str] = []
    rest, has_cluster = [PROGRAM, *session.arguments], False
    for level in _from_root(ctx):
        words += [*options, rest[0]]
        values, rest, order = level.command.make_parser(level).parse_args(rest[1:])
        arguments, options = [], []
        has_cluster |= "cluster" in values
        if values.get("user") and "password" not in values:
            values["user"] = values["user"].partition(":")[0]
        for parameter in dict.fromkeys(order):
            value = values[str(parameter.name)]
            if not isinstance(parameter, click.Option):
                arguments += [each for each in _several(value) if isinstance(each, str)]
            elif left_out.isdisjoint(parameter.opts):
                options += _option_words(parameter, value)
    if session.chosen and not has_cluster:  # the next command may choose another
        options += ["-c", session.chosen]
    options += _with_value("--from", candidate["source"]) if candidate["source"] else []
    options += _with_value("--history", candidate["history"]) if candidate["history"] else []
    options += ["--rev", str(candidate["revision"])]
    if ctx.allow_interspersed_args and not any(each.startswith("-") for each in arguments):
        return joined([*words, *arguments, *options])
    return joined([*words, *options, "--", *arguments])


def _from_root(ctx: click.Context) -> list[click.Context]:
    return [*_from_root(ctx.parent), ctx] if ctx.parent else [ctx]


def _option_words(option: click.Option, value: Any) -> Iterator[str]:
    flag = option.opts[0]
    if option.count:
        yield from [flag] * value
    elif option.is_bool_flag:
        yield flag if value or not option.secondary_opts else option.secondary_opts[0]
    elif option.is_flag:  # several flags may set one parameter
        yield from [flag] if value == option.flag_value else []
    else:
        for each in _several(value):
            yield from _with_value(flag, each) if isinstance(each, str) else [flag]


def _with_value(flag: str, value: str) -> list[str]:
    is_like_flag = value.startswith("-") and flag.startswith("--")
    return [f"{flag}={value}"] if is_like_flag else [flag, value]


def _several(value: Any) -> Sequence[Any]:
    return value if isinstance(value, list | tuple) else [value]
