"""Maps the fields of a plan to the keys and values of a drill file.

    delay_ms=20.0, loss=0.05  ◄──►  delay: 20ms, loss: 5%

The classes in `drill` and `step` are the schema. A key is the field's name without its unit, and
the name also decides how the value is written. A new field needs nothing else to appear in files,
reports, the JSON Schema and the reference.
"""

from __future__ import annotations

import operator
import types
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import Annotated, Any, Final, Literal, TypeVar, Union, get_args, get_origin

import msgspec
import msgspec.inspect

from conclave.duration import parse_duration
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.variable import as_written
from conclave.tools.scenario.plan.yaml_value import YamlValue
from conclave.tools.settings.quantity import parse_offset, parse_rate, parse_share, parse_size

Value = TypeVar("Value", bound=msgspec.Struct)
BOUNDS = {"gt": "more than", "ge": "at least", "lt": "less than", "le": "at most"}
UNITS: Final = ("_ms", "_bytes")
RATES: Final = frozenset({"rate", "linearizable", "serializable", "operations_min"})
SHARES: Final = frozenset(
    {"loss", "duplicate", "reorder", "corrupt", "cpu", "failed_max", "if_free"},
)


@dataclass(frozen=True, slots=True)
class Spelling:
    """The name of a command-line option, which files may use instead of a key. Files that conclave
    writes always have the key."""

    key: str
    value: str | bool | None = None
    """For a flag: the value of the key if the flag is `true`. None = the key gets the given one."""


SPELLINGS: Final = {
    "block": Spelling("blocked"),
    "dup": Spelling("duplicate"),
    "disk-full": Spelling("disk", "full"),
    "disk-error": Spelling("disk", "error"),
    "no-wait": Spelling("wait", False),
}


@dataclass(frozen=True, slots=True)
class Quantity:
    """A notation for numbers."""

    read: Callable[[str], float]
    """Raises ValueError with a text that shows the right notation."""
    write: Callable[[float], str]
    example: str


def _number(value: float) -> str:
    return f"{value:.6f}".rstrip("0").rstrip(".")


def _write_duration(milliseconds: float) -> str:
    sign = "-" if milliseconds < 0 else ""
    size = abs(milliseconds)
    if size and size % 1_000 == 0:
        return f"{sign}{_number(size / 1_000)}s"
    return f"{sign}{_number(size)}ms" if size else "0"


def _read_plain(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise ValueError(f"{text!r} is not a number") from None


DURATION: Final = Quantity(parse_duration, _write_duration, "250ms")
OFFSET: Final = Quantity(parse_offset, _write_duration, "+5s")
SIZE: Final = Quantity(parse_size, lambda size: f"{_number(size)}B" if size else "0", "128B")
THROUGHPUT: Final = Quantity(
    lambda text: parse_size(text.removesuffix("/s")),
    lambda size: f"{_number(size)}B/s" if size else "0",
    "1MB/s",
)
RATE: Final = Quantity(parse_rate, lambda rate: f"{_number(rate)}/s" if rate else "0", "400/s")
SHARE: Final = Quantity(parse_share, lambda part: f"{_number(part * 100)}%" if part else "0", "5%")
PLAIN: Final = Quantity(_read_plain, _number, "1.1")


def read_range(text: str) -> tuple[float, float]:
    """Read `3s..8s`, or one duration, as bounds in milliseconds.

    Raises:
        ValueError: the text is no range, or its bounds are 0 or in the wrong order.
    """
    least, _, most = text.partition("..")
    bounds = parse_duration(least), parse_duration(most or least)
    if not 0 < bounds[0] <= bounds[1]:
        raise ValueError(f"{text!r} is not a range such as 3s..8s, with the shorter time first")
    return bounds


def quantity_of(field: str) -> Quantity:
    """Return the notation of a numeric field."""
    if field == "clock_ms":
        return OFFSET
    if field == "rate_bytes":
        return THROUGHPUT
    if field.endswith("_ms"):
        return DURATION
    if field.endswith("_bytes"):
        return SIZE
    if field in RATES:
        return RATE
    return SHARE if field in SHARES else PLAIN


def key_of(field: str) -> str:
    """Return the key of a field: its name without the unit."""
    for unit in UNITS:
        field = field.removesuffix(unit)
    return field


@cache
def fields_of(kind: type[msgspec.Struct]) -> dict[str, msgspec.structs.FieldInfo]:
    """Return the keys of a class, in order."""
    return {key_of(field.name): field for field in msgspec.structs.fields(kind)}


def options_of(kind: type[msgspec.Struct]) -> dict[str, Spelling]:
    """Return the rows of `SPELLINGS` that apply to a class."""
    return {option: each for option, each in SPELLINGS.items() if each.key in fields_of(kind)}


def spellings_of(kind: type[msgspec.Struct]) -> dict[str, Spelling]:
    """Return the words that may stand for keys of a class: its options, each key with hyphens, and
    each option with underscores."""
    options = options_of(kind)
    return {
        **{key.replace("_", "-"): Spelling(key) for key in fields_of(kind) if "_" in key},
        **{option.replace("-", "_"): each for option, each in options.items()},
        **options,
    }


def read_struct(kind: type[Value], source: YamlValue) -> Value:
    """Read a mapping. The first field may also stand alone.

    Raises:
        BadDrill: a key is unknown or missing, or a value is invalid.
    """
    known = fields_of(kind)
    if known and not source.is_empty and (source.is_scalar or source.is_list):
        items = {next(iter(known)): source}
    else:
        items = source.items()
    values = _read_values(kind, items)
    for key, field in known.items():
        if field.required and field.name not in values:
            raise source.wrong(f"{key!r} is missing")
    try:
        return kind(**values)
    except BadDrill as error:  # the class checks its own values
        raise source.wrong(error.problem, error.advice) from error


def _read_values(kind: type[msgspec.Struct], items: dict[str, YamlValue]) -> dict[str, Any]:
    """Return the values of a mapping by the names of their fields."""
    known, spellings = fields_of(kind), spellings_of(kind)
    for word, inner in items.items():
        if word not in known and word not in spellings:
            raise inner.unknown("key", word, [*known, *options_of(kind)])
    values: dict[str, Any] = {}
    words: dict[str, str] = {}
    for word, inner in items.items():
        spelling = spellings.get(word, Spelling(word))
        field, is_flag = known[spelling.key], spelling.value is not None
        if is_flag and not _read(bool, word, inner):
            continue
        if (first := words.setdefault(spelling.key, word)) != word:
            raise inner.wrong(f"{word!r} cannot be combined with {first!r}")
        values[field.name] = spelling.value if is_flag else read_field(field, inner)
    return values


def read_field(field: msgspec.structs.FieldInfo, source: YamlValue) -> Any:
    """Read a value by the type and name of its field."""
    return _read(field.type, field.name, source)


def _read(annotation: Any, name: str, source: YamlValue) -> Any:
    kind = plain_type(annotation)
    origin = get_origin(kind)
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        return read_struct(kind, source)
    if origin is tuple:
        inner = get_args(kind)[0]
        elements = source.elements() if source.is_list else [source]
        return tuple(_read(inner, name, each) for each in elements)
    if origin is dict:
        inner = get_args(kind)[1]
        return {
            key: value.text() if inner is str else _read(inner, key, value)
            for key, value in source.items().items()
        }
    text = source.text()
    if not text:
        raise source.wrong("the value is missing")
    if origin is Literal:
        if text not in get_args(kind):
            raise source.unknown("value", text, get_args(kind))
        return text
    if kind is str:
        return text
    number = _read_number(kind, name, text, source)
    _check_range(number, annotation, name, source)
    return number


def _check_range(number: float, annotation: Any, name: str, source: YamlValue) -> None:
    """Check the bounds of a field's type, and name the broken one in the notation of files."""
    info = msgspec.inspect.type_info(annotation)
    for each in getattr(info, "types", (info,)):
        for relation, words in BOUNDS.items():
            bound = getattr(each, relation, None)
            if bound is not None and not getattr(operator, relation)(number, bound):
                written = quantity_of(name).write(bound)
                raise source.wrong(f"{source.text()!r} must be {words} {written}")


def _read_number(kind: Any, name: str, text: str, source: YamlValue) -> Any:
    if kind is bool:
        if text.lower() not in ("true", "false"):
            raise source.wrong(f"expected true or false, got {text!r}")
        return text.lower() == "true"
    quantity = quantity_of(name)
    if kind is int and quantity is PLAIN:
        if not text.isdecimal():
            raise source.wrong(f"{text!r} is not a whole number")
        return int(text)
    try:
        return round(quantity.read(text)) if kind is int else quantity.read(text)
    except ValueError as error:
        raise source.wrong(str(error)) from error


def write_struct(kind: type[msgspec.Struct], value: msgspec.Struct) -> dict[str, Any]:
    """Return the mapping that `read_struct` reads, without fields that have their default."""
    return {
        key: write_value(field.name, getattr(value, field.name))
        for key, field in fields_of(kind).items()
        if field.required or getattr(value, field.name) != _default(field)
    }


def write_value(name: str, value: Any) -> Any:
    """Return a value as it stands in a file."""
    if isinstance(value, msgspec.Struct):
        return write_struct(type(value), value)
    if isinstance(value, dict):
        return {key: write_value(key, each) for key, each in value.items()}
    if isinstance(value, tuple):
        written = [write_value(name, each) for each in value]
        return written[0] if len(written) == 1 and isinstance(written[0], str) else written
    if isinstance(value, str):
        return as_written(value)
    quantity = quantity_of(name)
    if isinstance(value, bool) or (type(value) is int and quantity is PLAIN):
        return value
    return quantity.write(value)


def _default(field: msgspec.structs.FieldInfo) -> Any:
    factory = field.default_factory
    return factory() if factory is not msgspec.NODEFAULT else field.default


def plain_type(kind: Any) -> Any:
    """Return `X` for `X | None`, and for an `X` with limits. A value that is None is not
    written."""
    if get_origin(kind) in (Union, types.UnionType):
        kind = next(each for each in get_args(kind) if each is not type(None))
    return get_args(kind)[0] if get_origin(kind) is Annotated else kind
