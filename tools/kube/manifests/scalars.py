"""Gives a YAML scalar the value that kubectl and Helm send to the API server. Pure.

Both read YAML with go-yaml v2, and convert it to JSON (`sigs.k8s.io/yaml`). PyYAML's rules differ:
it takes `1e+06` and `y` for text, and `12:30` for a number.
"""

from __future__ import annotations

import math
import re
import struct
from base64 import b64decode
from decimal import Decimal
from typing import Final

Scalar = str | int | float | bool | None

TAG: Final = "tag:yaml.org,2002:"
WORDS: Final[dict[str, Scalar]] = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "off", "Off", "OFF"), False),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys((".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"), math.inf),
    **dict.fromkeys(("-.inf", "-.Inf", "-.INF"), -math.inf),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
}
TYPES_OF_TAG: Final[dict[str, tuple[type, ...]]] = {
    f"{TAG}bool": (bool,),
    f"{TAG}int": (int,),
    f"{TAG}float": (float, int),
    f"{TAG}null": (type(None),),
}
INTEGERS: Final = (
    (re.compile("([-+]?)0[xX]([0-9a-fA-F]+)"), 16),
    (re.compile("([-+]?)0[oO]?([0-7]+)"), 8),
    (re.compile("([-+]?)0[bB]([01]+)"), 2),
    (re.compile("0b([-+])([01]+)"), 2),
    (re.compile("([-+]?)(0|[1-9][0-9]{0,19})"), 10),
)
"""Patterns for a sign and digits, each with its base. 64 bits have at most 20 decimal digits."""
FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
UNDERSCORE_BETWEEN_DIGITS: Final = re.compile("(?<=[0-9])_(?=[0-9])")
INT64: Final = range(-(2**63), 2**63)
UINT64: Final = range(2**64)


def read_plain(text: str) -> Scalar:
    """Return the value of a scalar without quotes and without a tag."""
    if text in WORDS:
        return WORDS[text]
    if text[0] == ".":
        number = UNDERSCORE_BETWEEN_DIGITS.sub("", text)
    elif text[0] in "+-0123456789":
        number = text.replace("_", "")
    else:
        return text
    if (integer := _read_integer(number)) is not None:
        return integer
    if FLOAT.fullmatch(number) and math.isfinite(float(number)):
        return float(number)
    return text


def read_tagged(text: str, tag: str) -> Scalar:
    """Return the value of a scalar such as `!!int "1"`. With an unknown tag, it is text.

    Raises:
        ValueError: the text does not fit the tag.
    """
    invalid = f"{text[:40]!r} is not a valid {tag.replace(TAG, '!!')}"
    if tag == f"{TAG}binary":
        try:
            return b64decode(re.sub("[\r\n]", "", text), validate=True).decode(errors="replace")
        except ValueError as error:
            raise ValueError(invalid) from error
    if tag not in TYPES_OF_TAG:
        return text
    value = read_plain(text)
    if type(value) not in TYPES_OF_TAG[tag]:
        raise ValueError(invalid)
    return float(value) if tag == f"{TAG}float" and isinstance(value, int) else value


def json_value(value: Scalar) -> Scalar:
    """Return a value as Go writes it in JSON. A whole number is an integer if it fits in 64 bits.

    Raises:
        ValueError: the value is infinite, or not a number.
    """
    if isinstance(value, int) and value not in INT64:
        return float(value)
    if not isinstance(value, float):
        return value
    if not math.isfinite(value):
        raise ValueError(f"JSON has no such number: {value}")
    whole = int(Decimal(repr(value)))  # Go writes the shortest digits, and fills up with zeros
    return whole if value.is_integer() and whole in INT64 else value


def json_key(value: Scalar) -> str:
    """Return the text that a key becomes in JSON: the key `on` becomes `true`.

    Raises:
        ValueError: Go cannot convert this key.
    """
    if isinstance(value, str):
        return value
    if isinstance(value, float):
        return _float_key(value)
    if value is None or value not in INT64:
        raise ValueError(f"{'null' if value is None else value} is not a valid key without quotes")
    return str(value).lower()


def _read_integer(text: str) -> int | None:
    for pattern, base in INTEGERS:
        if found := pattern.fullmatch(text):
            sign, digits = found.groups()
            value = int(sign + digits, base)
            return value if value in (INT64 if sign else UINT64) else None
    return None


def _float_key(value: float) -> str:
    """Go writes the fewest digits that identify the number in 32 bits."""
    value = _float32(value)
    if not math.isfinite(value):
        return str(value).replace("inf", ".inf").replace("nan", ".nan")
    for decimals in range(9):
        scientific = f"{value:.{decimals}e}"
        if _float32(float(scientific)) == value:
            break
    exponent = int(scientific.partition("e")[2])
    return f"{float(scientific):.9g}" if -4 <= exponent < 6 else scientific


def _float32(value: float) -> float:
    try:
        return float(struct.unpack("<f", struct.pack("<f", value))[0])
    except OverflowError:
        return math.copysign(math.inf, value)
