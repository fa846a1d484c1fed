"""Matches the `pattern` of a schema, which has Go's syntax, and makes up texts for it."""

from __future__ import annotations

import re
import string
import warnings
from collections.abc import Iterator
from functools import lru_cache
from re import _parser  # type: ignore[attr-defined]  # Python has no public parser
from typing import Any, Final

GO_SYNTAX: Final = {
    "[:alnum:]": "a-zA-Z0-9",
    "[:alpha:]": "a-zA-Z",
    "[:digit:]": "0-9",
    "[:lower:]": "a-z",
    "[:upper:]": "A-Z",
    "[:xdigit:]": "0-9a-fA-F",
    r"\z": r"\Z",
}
ALPHABET: Final = f"{string.ascii_letters}1234567890{string.punctuation} "
CATEGORIES: Final = {"DIGIT": r"\d", "SPACE": r"\s", "WORD": r"\w"}


def matches(pattern: str, text: str) -> bool:
    """Whether a text matches. A pattern that Python cannot read is left to the API server."""
    compiled = _compile(pattern)
    return compiled is None or bool(compiled.search(text))


def texts_for(pattern: str, length_min: int) -> Iterator[str]:
    """Yield texts that probably match."""
    if compiled := _compile(pattern):
        parts = _parser.parse(compiled.pattern)
        for repeats in dict.fromkeys((1, 0, length_min // 2, length_min)):
            yield from (_text(parts, choice, repeats) for choice in range(3))


@lru_cache(maxsize=1_024)
def _compile(pattern: str) -> re.Pattern[str] | None:
    for go, python in GO_SYNTAX.items():
        pattern = pattern.replace(go, python)
    try:
        with warnings.catch_warnings(action="error", category=FutureWarning):  # as for [[:word:]]
            return re.compile(pattern)
    except (re.error, FutureWarning):
        return None


def _text(parts: Any, choice: int, repeats: int) -> str:
    """Take alternative number `choice` everywhere, and repeat as near to `repeats` as allowed."""
    text = ""
    for operator, argument in parts:
        match operator.name:
            case "LITERAL":
                text += chr(argument)
            case "SUBPATTERN":
                text += _text(argument[-1], choice, repeats)
            case "BRANCH":
                text += _text(argument[1][choice % len(argument[1])], choice, repeats)
            case "MAX_REPEAT" | "MIN_REPEAT":
                least, most, inner = argument
                count = min(max(least, repeats), most)
                text += _text(inner, choice, 1 if count > 1 else repeats) * count
            case "IN" | "ANY" | "NOT_LITERAL":
                allowed = [each for each in ALPHABET if _allows(operator, argument, each)]
                text += allowed[choice % len(allowed)] if allowed else ""
    return text


def _allows(operator: Any, argument: Any, character: str) -> bool:
    match operator.name:
        case "LITERAL":
            return character == chr(argument)
        case "NOT_LITERAL":
            return character != chr(argument)
        case "RANGE":
            return chr(argument[0]) <= character <= chr(argument[1])
        case "CATEGORY":
            is_member = bool(re.match(CATEGORIES[argument.name.rpartition("_")[2]], character))
            return not is_member if "_NOT_" in argument.name else is_member
        case "IN":
            is_member = any(_allows(inner, value, character) for inner, value in argument)
            return not is_member if argument[0][0].name == "NEGATE" else is_member
    return bool(operator.name == "ANY")
