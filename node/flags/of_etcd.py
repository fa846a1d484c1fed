"""Reads the configuration of a real etcd, of any release. Pure.

`conclave-etcd` refuses what it does not support. Here, every flag counts, and only switches and
numbers are checked.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from conclave.node.flags.config_file import words_of
from conclave.node.flags.flag import PREFIX, Flag, ParsedFlags, ValueType, read
from conclave.node.flags.flag_table import FLAGS

CHECKED: Final = (ValueType.SWITCH, ValueType.LOOSE, ValueType.COUNT, ValueType.NUMBER)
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
