"""Reads the configuration of a real etcd, of any release. Pure.

`conclave-etcd` refuses what it does not support. Here, every flag counts, and only the mistakes
that each release refuses are found.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from conclave.duration import go_duration
from conclave.node.flags.config_file import words_of
from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import PREFIX, Flag, ParsedFlags, ValueType, read
from conclave.node.flags.flag_table import FLAGS
from conclave.node.flags.url import read_urls
from conclave.node.flags.values import check_bound, check_timeouts, log_level, one_of
from conclave.node.options.settings import SETTINGS

CHECKED: Final = (ValueType.SWITCH, ValueType.LOOSE, ValueType.COUNT, ValueType.NUMBER)
LISTENERS: Final = tuple(name for name in FLAGS if name.startswith("listen-"))
OF_ETCD: Final = {
    name: Flag(name, each.kind if each.kind in CHECKED else ValueType.TEXT, each.default, "")
    for name, each in FLAGS.items()
}


def config_file_of(arguments: Sequence[str], variables: Mapping[str, str]) -> str | None:
    """The file that replaces all flags and variables. Raises as `flags_of`."""
    named = read(arguments, {}, OF_ETCD, lenient=True).text("config-file")
    return named or variables.get(f"{PREFIX}CONFIG_FILE") or None


def flags_of(arguments: Sequence[str], variables: Mapping[str, str]) -> ParsedFlags:
    """The settings of an etcd without a configuration file.

    Raises:
        UsageError, Refused: etcd would not start.
    """
    return read(arguments, variables, OF_ETCD, lenient=True)


def flags_in(content: str, path: str) -> ParsedFlags:
    """The settings in a configuration file. Raises as `flags_of`."""
    return flags_of(words_of(content, path, guards_access=False), {})


def check_values(flags: ParsedFlags) -> None:
    """Raises `Refused` if etcd would exit because of a value. A text with `$` or `%` is passed
    over, because the kubelet or systemd may fill it in."""

    def text(name: str) -> str:
        return "" if {"$", "%"} & set(flags.text(name)) else flags.text(name)

    check_timeouts(flags.number("heartbeat-interval"), flags.number("election-timeout"))
    log_level(text("log-level"))
    if mode := text("auto-compaction-mode"):
        one_of("auto-compaction-mode", mode, SETTINGS["auto_compaction_mode"].choices)
    for name in filter(text, ("auto-compaction-retention", *LISTENERS)):
        try:
            if name in LISTENERS:
                check_bound(read_urls(text(name)))
            elif not text(name).isdecimal():
                go_duration(text(name))
        except ValueError as error:
            raise Refused(f'invalid value "{text(name)}" for --{name}') from error
