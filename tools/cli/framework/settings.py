"""Defaults from files: `./conclave.toml` over `$XDG_CONFIG_HOME/conclave/config.toml`.

Keys are long options without the leading dashes. Keys at the top are common options. A table has
the options of one command:

    cluster = "demo"
    [up]
    nodes = 5
    timeout = "1m"

The command line and `CONCLAVE_*` variables take precedence over both files. Values have the same
form as on the command line: a duration needs a unit.

Settings with a mistake are ignored and reported, because `down` has to work in any case. A file
that another account can have made or changed is ignored, because settings can name programs to
start.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING

from conclave.cluster.host.ownership import Untrusted, read_found
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.transport.text_file import BYTES_MAX, DEEP_KEY, BadText, decode_text

if TYPE_CHECKING:
    import click

Settings = dict[str, object]
OnMistake = Callable[[Failure], None]
"""A callback for a mistake in a setting. Unless it raises, the setting is ignored."""


def working_directory() -> Path | None:
    """The working directory; None = it was deleted."""
    try:
        return Path.cwd()
    except OSError:
        return None


def settings_paths(environment: Mapping[str, str], directory: Path | None) -> list[Path]:
    """The settings files; later ones take precedence. `directory` is the working directory."""
    home = environment.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    here = [] if directory is None else [directory / "conclave.toml"]
    return [Path(home, "conclave", "config.toml"), *here]


def load_settings(
    paths: Collection[Path], on_mistake: OnMistake, notice: Callable[[str], None]
) -> Settings:
    """Merge the files that exist, table by table; later files take precedence.

    Args:
        on_mistake: called for a file that is unreadable or not TOML.
        notice: called for a file that another account can have made or changed.
    """
    merged: Settings = {}
    for path in paths:
        if not os.path.exists(path):  # or no right to its folder
            continue
        try:
            found = read_toml(path)
        except Untrusted as error:
            notice(f"{path} is ignored: {error.strerror}")
            continue
        except Failure as mistake:
            on_mistake(mistake)
            continue
        for key, value in found.items():
            known = merged.get(key)
            both_tables = isinstance(value, dict) and isinstance(known, dict)
            merged[key] = {**known, **value} if both_tables else value  # type: ignore[dict-item]
    return merged


def origin(ctx: click.Context, parameter: click.Parameter) -> str:
    """Where the value of a parameter comes from, and how to change it there."""
    from click.core import ParameterSource  # `tools.cli.quick` uses this module without click

    name = str(parameter.name)
    source = ctx.get_parameter_source(name)
    if source is ParameterSource.ENVIRONMENT:
        return f"the environment variable {parameter.envvar}; change or unset it"
    if source is ParameterSource.DEFAULT_MAP:
        keys = [name, *(each.lstrip("-") for each in parameter.opts)]
        table = (ctx.info_name or "") if ctx.parent else ""
        place = f"table [{table}] of " if table else ""
        return f"{place}{file_with(keys, table)}; change or remove it there"
    return "the command line"


def table_in(place: str) -> str:
    """The name in a place such as `table [up]`; "" = the top level."""
    return place.partition("[")[2].removesuffix("]")


def file_with(keys: Collection[str], table: str) -> str:
    """The settings file that decides one of these keys of a table; "" = the top level."""
    wanted = {key.replace("_", "-") for key in keys}

    def has_key(found: Settings, name: str) -> bool:
        if name == table and any(key.replace("_", "-") in wanted for key in found):
            return True
        return any(has_key(inner, key) for key, inner in found.items() if isinstance(inner, dict))

    for path in reversed(settings_paths(os.environ, working_directory())):
        with suppress(Untrusted, Failure):
            if has_key(read_toml(path), ""):
                return str(path)
    return "conclave.toml or config.toml"


def read_toml(path: Path) -> Settings:
    """The content of a file, with text as values; empty if there is no file.

    Raises:
        Untrusted: another account can have made or changed it.
        Failure: it cannot be read, or is no TOML.
    """
    try:
        text = decode_text(read_found(path, BYTES_MAX), path)
    except FileNotFoundError:
        return {}
    except Untrusted:
        raise
    except BadText as error:
        raise Failure(error.message, code=Exit.USAGE, hint=error.hint) from error
    except OSError as error:
        raise Failure(
            f"cannot read {path}",
            code=Exit.USAGE,
            cause=str(error.strerror),
            hint=f"ls -ld {quote(str(path))}",
        ) from error
    # Few users have such a file, and the import would slow `conclave status` by 10%.
    import tomllib

    try:
        if DEEP_KEY.search(text):
            raise RecursionError
        return {key: numbers_as_text(value) for key, value in tomllib.loads(text).items()}
    except RecursionError as error:
        raise Failure(
            f"{path} is nested too deeply",
            code=Exit.USAGE,
            cause="a settings file may contain only keys and tables of keys",
            hint=f"edit {path}",
        ) from error
    except tomllib.TOMLDecodeError as error:
        raise Failure(
            f"{path} is not valid TOML", code=Exit.USAGE, cause=str(error), hint=f"edit {path}"
        ) from error


def numbers_as_text(value: object) -> object:
    """Turn numbers into text, also inside of tables and lists."""
    if isinstance(value, dict):
        return {key: numbers_as_text(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [numbers_as_text(inner) for inner in value]
    return value if isinstance(value, bool) else str(value)


def named_by_parameter(
    found: Settings, names: Mapping[str, str], place: str, on_mistake: OnMistake
) -> Settings:
    """Rename keys to the parameters of click.

    Args:
        names: option → parameter. Keys may also have `_` for `-`.
        on_mistake: called for an unknown key.
    """
    renamed: Settings = {}
    for key, value in found.items():
        name = names.get(key.replace("_", "-"))
        if name is None:
            from conclave.spelling import meant

            near, table = meant(key, names), table_in(place)
            mistake = Failure(
                f"unknown key {key!r} in {place}" + (f"; did you mean {near}?" if near else ""),
                code=Exit.USAGE,
                cause=f"a key in {file_with([key], table)} does not match any option",
                hint=f"use one of: {', '.join(sorted(names))}",
            )
            on_mistake(mistake)
            continue
        renamed[name] = value
    return renamed
