"""Parses the command line and the environment of a member as etcd does. Pure.

It accepts one dash or two, and `-name=value` or `-name value`. A boolean flag (*switch*) takes a
value only after `=`. A flag may come from the environment instead (ETCD_NAME for --name). As in
etcd, a flag in both places is refused.

As in etcd, an unknown flag ends the program, because it may be a mistyped one. Unlike etcd 3.7,
flags and names of former releases are accepted with a warning, because test fixtures pass them.

Source: Go's package flag; etcd pkg/flags/flag.go (SetFlagsFromEnv, verifyEnv).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from conclave.duration import go_duration
from conclave.node.flags.errors import Refused, UsageError
from conclave.node.flags.former_names import FORMER_NAMES
from conclave.node.flags.url import Url, read_urls
from conclave.node.release import FEATURES
from conclave.spelling import meant

Value = str | bool | int | float | tuple[Url, ...]
PREFIX = "ETCD_"
HELP = "conclave-etcd --help"
STATES = ("new", "existing")
TRUE = frozenset({"1", "t", "T", "TRUE", "true", "True"})
FALSE = frozenset({"0", "f", "F", "FALSE", "false", "False"})
INTEGER = re.compile(
    r"[+-]?(0x(_?[0-9a-f])+|0o(_?[0-7])+|0b(_?[01])+|[1-9](_?[0-9])*|(?P<octal>0(_?[0-7])*))",
    re.IGNORECASE,
)
SECRET = re.compile("PASS|PWD|SECRET|TOKEN")
"""Variables of clients whose values the log must not show."""


class ValueType(Enum):
    """The type of a flag's value."""

    TEXT = auto()
    SWITCH = auto()
    COUNT = auto()
    """An integer of 0 or more."""
    NUMBER = auto()
    SPAN = auto()
    """A duration in Go's notation, such as 1m30s; parsed to seconds."""
    URLS = auto()
    """One URL or more; none only if the default is none."""
    STATE = auto()
    """The initial cluster state: new or existing."""
    GATES = auto()
    """Features that are switched on or off: NAME=true,NAME=false."""
    LOOSE = auto()
    """A switch with any value after `=`. Only flags that etcd itself ignores have this type."""


class Use(Enum):
    """How conclave treats a flag."""

    SERVED = auto()
    IDLE = auto()
    """Accepted without effect. A value other than the default causes a warning."""
    GONE = auto()
    """Accepted without effect and with a warning, because etcd no longer has the flag."""
    REFUSED = auto()
    """Refused, because the member would differ from what the user asked for."""


@dataclass(frozen=True, slots=True)
class Flag:
    """One flag of etcd."""

    name: str
    kind: ValueType
    default: str
    help: str
    """What the flag does, or why conclave does not support it."""
    use: Use = Use.SERVED


@dataclass(slots=True)
class ParsedFlags:
    values: dict[str, Value]
    """Flag → value, or its default."""
    set_by_user: set[str] = field(default_factory=set)
    """Flags that the user set."""
    warnings: list[tuple[str, dict[str, str]]] = field(default_factory=list)
    """Messages for the log, each with its structured fields."""
    help_wanted: bool = False
    lenient: bool = False
    """Unknown flags are passed over, as etcd does with the keys of a configuration file."""

    def text(self, name: str) -> str:
        """Return the value of a text flag."""
        return str(self.values[name])

    def number(self, name: str) -> int:
        """Return the value of an integer flag."""
        return int(self.values[name])  # type: ignore[arg-type]  # of a count or a number

    def items(self, name: str) -> tuple[str, ...]:
        """Return the comma-separated parts of a text flag."""
        return tuple(self.text(name).split(",")) if self.text(name) else ()

    def switch(self, name: str) -> bool:
        """Return the value of a switch."""
        return bool(self.values[name])

    def urls(self, name: str) -> tuple[Url, ...]:
        """Return the value of a URL flag."""
        value = self.values[name]
        return value if isinstance(value, tuple) else ()


def file_of(
    arguments: Sequence[str], environment: Mapping[str, str], flags: Mapping[str, Flag]
) -> str:
    """Return the configuration file that replaces all flags; "" = none.

    As in etcd, the command line still has to be parseable, but its values are not checked.

    Raises:
        UsageError, Refused: the command line cannot be parsed.
    """
    parsed = read_command_line(arguments, flags)
    if parsed.help_wanted or parsed.values.get("version"):
        return ""
    return str(parsed.values.get("config-file") or environment.get(f"{PREFIX}CONFIG_FILE", ""))


def read_command_line(arguments: Sequence[str], flags: Mapping[str, Flag]) -> ParsedFlags:
    """Parse only the flags that a command line has. Raises as `file_of`."""
    parsed = ParsedFlags({})
    _read_words(list(arguments), flags, parsed)
    return parsed


def read(
    arguments: Sequence[str],
    environment: Mapping[str, str],
    flags: Mapping[str, Flag],
    *,
    lenient: bool = False,
) -> ParsedFlags:
    """Parse a command line (without the program's name) and an environment.

    With `lenient`, an unknown flag only causes a warning. So does an invalid value of a flag that
    has no effect, because etcd's file has no key for many of them.

    Raises:
        UsageError: the command line cannot be parsed.
        Refused: a value is not supported.
    """
    parsed = ParsedFlags({flag.name: _value(flag, flag.default) for flag in flags.values()})
    parsed.lenient = lenient
    _read_words(list(arguments), flags, parsed)
    if not parsed.help_wanted and not parsed.values.get("version"):
        _read_environment(environment, flags, parsed)
        changed = [
            flags[name] for name in sorted(parsed.set_by_user) if _differs(flags[name], parsed)
        ]
        for flag in changed:
            _note_unserved(flag, parsed)
        for flag in (flags[name] for name in sorted(parsed.set_by_user)):
            if flag.use is Use.GONE:
                facts = {"flag": flag.name, "reason": flag.help}
                parsed.warnings.append(("flag was removed from etcd and has no effect", facts))
    return parsed


def _read_words(arguments: list[str], flags: Mapping[str, Flag], parsed: ParsedFlags) -> None:
    while arguments and arguments != ["--"]:
        word = arguments.pop(0)
        if word == "--":  # etcd takes no arguments besides flags
            word = arguments[0]
        elif len(word) > 1 and word.startswith("-"):
            name, equals, value = word.removeprefix("-").removeprefix("-").partition("=")
            if name in ("help", "h"):
                parsed.help_wanted = True
                return
            if not name:
                raise UsageError(f"bad flag syntax: {word}")
            flag = flags.get(current_name(name))
            if flag is not None:
                _note_former_name(name, parsed)
                _read_flag(flag, value if equals else None, arguments, parsed)
            elif parsed.lenient:
                parsed.warnings.append(("unknown setting", {"flag": name, "value": value}))
            else:
                raise UsageError(f"flag provided but not defined: -{name}{_hint(name, flags)}")
            continue
        if not parsed.lenient:  # else it is the value of an unknown flag
            raise Refused(f'"{word}" is not a valid flag', HELP)


def _hint(name: str, flags: Mapping[str, Flag]) -> str:
    near = meant(name, flags)
    return f"; did you mean --{near}?" if near else ""


def _read_flag(flag: Flag, value: str | None, arguments: list[str], parsed: ParsedFlags) -> None:
    """Parse the value of a flag. If it is None, it is the next argument, except for switches."""
    switch = flag.kind in (ValueType.SWITCH, ValueType.LOOSE)
    if value is None:
        if not switch and not arguments:
            raise UsageError(f"flag needs an argument: -{flag.name}")
        value = "true" if switch else arguments.pop(0)
    try:
        parsed.values[flag.name] = _value(flag, value)
    except ValueError as error:
        if parsed.lenient and flag.use in (Use.IDLE, Use.GONE):
            facts = {"flag": flag.name, "value": value, "reason": flag.help}
            parsed.warnings.append(("flag has no effect", facts))
            return
        what = f'boolean value "{value}" for' if switch else f'value "{value}" for flag'
        raise UsageError(f"invalid {what} -{flag.name}: {error}") from error
    parsed.set_by_user.add(flag.name)


def current_name(name: str) -> str:
    """Return the name that a flag has in the newest release."""
    return FORMER_NAMES.get(name, name)


def _note_former_name(name: str, parsed: ParsedFlags) -> None:
    if name in FORMER_NAMES:
        facts = {"flag": name, "use": f"--{FORMER_NAMES[name]}"}
        parsed.warnings.append(("flag was renamed; etcd 3.7 rejects the old name", facts))


def flags_by_variable(flags: Mapping[str, Flag]) -> dict[str, str]:
    """Return the flag that each environment variable stands for, former names included."""
    return {variable_of(name): name for name in (*flags, *FORMER_NAMES)}


def variable_of(name: str) -> str:
    """Return the environment variable of a flag."""
    return PREFIX + name.upper().replace("-", "_")


def _read_environment(
    environment: Mapping[str, str], flags: Mapping[str, Flag], parsed: ParsedFlags
) -> None:
    by_variable = flags_by_variable(flags)
    for variable, value in sorted(environment.items()):
        given = by_variable.get(variable, "")
        name = current_name(given)
        if name in parsed.set_by_user:
            raise Refused(
                f'conflicting environment variable "{variable}" is shadowed by corresponding '
                "command-line flag (either unset environment variable or disable flag)"
            )
        if not name or name == "version":
            if variable.startswith(PREFIX):
                text = f"{variable}={'(hidden)' if SECRET.search(variable) else value}"
                parsed.warnings.append(
                    ("unrecognized environment variable", {"environment-variable": text})
                )
            continue
        if not value:
            continue
        try:
            parsed.values[name] = _value(flags[name], value)
        except ValueError as error:
            raise Refused(f'invalid value "{value}" for {variable}: {error}') from error
        _note_former_name(given, parsed)
        parsed.set_by_user.add(name)


def _differs(flag: Flag, parsed: ParsedFlags) -> bool:
    return parsed.values[flag.name] != _value(flag, flag.default)


def _note_unserved(flag: Flag, parsed: ParsedFlags) -> None:
    if flag.use is Use.REFUSED:
        raise Refused(f"--{flag.name} is not supported: {flag.help}")
    if flag.use is Use.IDLE:
        value = str(parsed.values[flag.name])
        facts = {"flag": flag.name, "value": value, "reason": flag.help}
        parsed.warnings.append(("flag has no effect", facts))


def _value(flag: Flag, text: str) -> Value:
    """Raises ValueError with Go's text."""
    if flag.kind is ValueType.URLS and not text:
        return ()
    return READERS[flag.kind](text)


def read_switch(text: str) -> bool:
    """Parse a boolean in Go's notation."""
    if text not in TRUE | FALSE:
        raise ValueError("parse error")
    return text in TRUE


def read_count(text: str) -> int:
    """Parse an integer without a sign."""
    if text.startswith(("+", "-")):
        raise ValueError("parse error")
    return read_number(text)


def read_number(text: str) -> int:
    """Parse an integer in Go's notation: 1_000, 0x3e8, 0b11, 0o17 or 017."""
    match = INTEGER.fullmatch(text)
    if match is None:
        raise ValueError("parse error")
    return int(text, 8 if match["octal"] else 0)


def read_duration(text: str) -> float:
    """Parse a duration in Go's notation, and return seconds."""
    try:
        return go_duration(text)
    except ValueError:
        raise ValueError("parse error") from None


def read_state(text: str) -> str:
    """Parse the initial cluster state."""
    if text not in STATES:
        raise ValueError("invalid value")
    return text


def read_gates(text: str) -> str:
    """Check feature gates, and return those that differ from conclave's fixed settings."""
    changed = []
    for pair in filter(None, text.split(",")):
        name, equals, value = (part.strip() for part in pair.partition("="))
        if not equals:
            raise ValueError(f"missing bool value for {name}")
        if value not in TRUE | FALSE:
            raise ValueError(
                f"invalid value of {name}={value}: a feature gate must be true or false"
            )
        if name not in FEATURES:
            raise ValueError(f"unrecognized feature gate: {name}")
        if FEATURES[name].enabled is not (value in TRUE):
            changed.append(pair)
    return ",".join(changed)


READERS: Mapping[ValueType, Callable[[str], Value]] = {
    ValueType.TEXT: str,
    ValueType.SWITCH: read_switch,
    ValueType.COUNT: read_count,
    ValueType.NUMBER: read_number,
    ValueType.SPAN: read_duration,
    ValueType.URLS: read_urls,
    ValueType.STATE: read_state,
    ValueType.GATES: read_gates,
    ValueType.LOOSE: str,
}
