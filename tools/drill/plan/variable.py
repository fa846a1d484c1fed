"""Variables in drill files: `${NAME}` stands for the value of an environment variable. Pure.

    env: {API_TOKEN: "${TOKEN}"}

The value is often a secret, and reports are made to be passed on. So reports and messages name the
variable: a text remembers how it was written (`FilledText`), and the output of programs is searched
for the values (`disguise`). A replay reads the variables again.

`$${NAME}` is the text `${NAME}`. A variable that a shell command sets itself needs no such escape:

    exec: for i in 1 2 3; do echo ${i}; done

In a drill with the key `kubernetes`, each program has a KUBECONFIG of its own. So `${KUBECONFIG}`
stands for itself there (`LATE`), and the program's shell replaces it.
"""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, Final
from urllib.parse import quote, quote_plus

import msgspec

VARIABLE: Final = re.compile(r"(?<!\$)\$\{([A-Za-z_][A-Za-z0-9_]*)\}")
ESCAPED: Final = re.compile(r"\$(\$\{[A-Za-z_][A-Za-z0-9_]*\})")
LATE: Final = {"KUBECONFIG": "${KUBECONFIG}"}
CHARACTERS_MIN: Final = 4
"""Shorter values are not searched for: they occur everywhere by chance."""
WORD_MAX: Final = 7
"""Values up to this length are found only as whole words."""
PLAIN_WORD: Final = re.compile("[A-Za-z][a-z]{,14}|[A-Z]{,15}")
"""Such a value also occurs in other words, as `finalizer` does in `finalizers`."""
SECRET_NAME: Final = re.compile("AUTH|CRED|KEY|PASS|PRIVATE|PW|SALT|SECRET|TOKEN", re.IGNORECASE)
LETTER: Final = "[A-Za-z]"
AFTER_ESCAPE: Final = (
    r"(?<=\\[a-z])|(?<=\\x[0-9a-f]{2})|(?<=\\u[0-9a-f]{4})|(?<=%[0-9a-f]{2})|(?<=[0-9[]m)"
)
"""A word also begins after an escaped character or a terminal's colour code."""


class FilledText(str):
    """A text with the values of its variables."""

    written: str
    """The text as it stands in the file."""
    variables: Mapping[str, str]

    def lower(self) -> FilledText:
        """Return the text in small letters, which still remembers how it was written."""
        return filled(super().lower(), self.written, self.variables)


def filled(text: str, written: str, variables: Mapping[str, str]) -> FilledText:
    """Return a text that remembers how it was written."""
    found = FilledText(text)
    found.written, found.variables = written, variables
    return found


def as_written(text: str) -> str:
    """Return a text as it stands in the file."""
    return text.written if isinstance(text, FilledText) else text


def for_shell(text: str) -> str:
    """Return a command with the names of its variables, which the shell replaces. So no value
    becomes code."""
    return ESCAPED.sub(r"\1", text.written) if isinstance(text, FilledText) else text


def is_late(text: str) -> bool:
    """Whether a text has a variable whose value only its program's shell knows."""
    return isinstance(text, FilledText) and not LATE.items().isdisjoint(text.variables.items())


def fill(written: str, variables: Mapping[str, str]) -> str:
    """Return a text of a file with the values of its variables.

    Raises:
        KeyError: with the name of a variable that is not set.
    """
    written = written.strip()
    names = VARIABLE.findall(written)
    used = {
        name: variables[name] for name in names if name in variables or not _sets(written, name)
    }
    if not used and not ESCAPED.search(written):
        return written
    text = re.sub(
        f"{ESCAPED.pattern}|{VARIABLE.pattern}",
        lambda found: found[1] or used.get(found[2], found[0]),
        written,
    )
    return filled(text.strip(), written, used)


def _sets(command: str, name: str) -> bool:
    """Whether a shell command sets a variable before its first use."""
    before = command.partition(f"${{{name}}}")[0]
    loop = rf"\bfor\s+{name}\b|\bread\s[^;\n]*\b{name}\b"
    assignment = rf"(?<![^\s;&|(]){name}=[^;&\n]*[;&\n]"
    return re.search(f"{loop}|{assignment}", before) is not None


def variables_in(value: object, without: type | tuple[type, ...] = ()) -> dict[str, str]:
    """Return the variables that a drill, or a part of it, was filled with.

    Args:
        without: types of parts that are left out.
    """
    return {
        name: found
        for text in _texts(value, without)
        for name, found in text.variables.items()
        if LATE.get(name) != found
    }


def _texts(value: object, without: type | tuple[type, ...]) -> Iterator[FilledText]:
    if isinstance(value, FilledText):
        yield value
    elif isinstance(value, without):
        return
    elif isinstance(value, msgspec.Struct):
        for name in value.__struct_fields__:
            yield from _texts(getattr(value, name), without)
    elif isinstance(value, Mapping):
        yield from _texts((*value, *value.values()), without)
    elif isinstance(value, tuple | list):
        for each in value:
            yield from _texts(each, without)


def refilled(value: Any, changes: Mapping[str, str]) -> Any:
    """Return a drill, or a part of it, with new values of variables instead of the old ones. The
    old ones must not occur by chance."""
    if isinstance(value, FilledText):
        text = refilled(str(value), changes)
        return filled(text, value.written, refilled(value.variables, changes))
    if isinstance(value, str):
        for old, new in changes.items():
            value = value.replace(old, new) if old in value else value
    elif isinstance(value, msgspec.Struct):
        return msgspec.structs.replace(value, **refilled(msgspec.structs.asdict(value), changes))
    elif isinstance(value, Mapping):
        return {key: refilled(each, changes) for key, each in value.items()}
    elif type(value) in (tuple, list):
        return type(value)(refilled(each, changes) for each in value)
    return value


def disguise(variables: Mapping[str, str]) -> Callable[[str], str]:
    """Return a function that replaces the values of variables in a text by `${NAME}`."""
    names = {form: name for name, value in variables.items() for form in _forms(value)}
    if not names:
        return lambda text: text
    forms, words = sorted(names, key=len, reverse=True), _plain_words(variables)
    values = (f"({_pattern(form, words)})" for form in forms)
    replaced = (re.escape(f"${{{name}}}") for name in variables)
    pattern = re.compile("|".join([*values, *replaced]), re.IGNORECASE)

    def name_of(match: re.Match[str]) -> str:
        return f"${{{names[forms[match.lastindex - 1]]}}}" if match.lastindex else match[0]

    return lambda text: pattern.sub(name_of, text)


def disguise_cut(variables: Mapping[str, str], sign: str) -> Callable[[str], str]:
    """Return a function like `disguise` that also replaces a part of a value next to `sign`,
    which marks where a text was cut. A text without its beginning has a quote before `sign`."""
    hide = disguise(variables)
    names = {form.lower(): name for name, value in variables.items() for form in _forms(value)}
    words = _plain_words(variables)
    inside_words = [form for form in names if form not in words]
    word_start = re.compile(f"(?<!{LETTER})|{AFTER_ESCAPE}", re.IGNORECASE)

    def without_beginning(text: str) -> str:
        longest = min(len(text), max(map(len, names)))
        for length in range(longest, CHARACTERS_MIN - 1, -1):
            end = text[-length:].lower()
            forms = names if word_start.match(text, len(text) - length) else inside_words
            if name := next((names[form] for form in forms if form.startswith(end)), ""):
                return f"{text[:-length]}${{{name}}}"
        return text

    def without_end(text: str) -> str:
        piece = text.partition(sign)[0].lower()
        for length in range(min(len(piece), max(map(len, names))), CHARACTERS_MIN - 1, -1):
            has = str.__contains__ if length == len(piece) else str.endswith
            forms = inside_words if re.match(LETTER, piece[length:]) else names
            if name := next((names[form] for form in forms if has(form, piece[:length])), ""):
                return f"${{{name}}}{text[length:]}"
        return text

    def hide_all(text: str) -> str:
        first, *others = text.split(f'"{sign}')
        *cut, rest = f'"{sign}'.join([first, *map(without_end, others)]).split(sign)
        return hide(sign.join([*map(without_beginning, cut), rest]))

    return hide_all if names else hide


def _forms(value: str) -> Iterator[str]:
    """Yield the forms in which programs may print a value."""
    encoded = b64encode(value.encode(errors="surrogateescape")).decode()
    plain = value.encode(errors="replace")
    forms = {value, quote(plain, safe=""), quote_plus(plain), json.dumps(value)[1:-1], encoded}
    lines = value.splitlines() if "\n" in value else []  # such as a private key
    yield from (form for form in forms if len(form) >= CHARACTERS_MIN)
    yield from (line for line in lines if len(line) > WORD_MAX)


def _plain_words(variables: Mapping[str, str]) -> set[str]:
    """Return the values that stay readable inside other words, in small letters."""
    secrets = {value.lower() for name, value in variables.items() if SECRET_NAME.search(name)}
    return {value.lower() for value in variables.values() if PLAIN_WORD.fullmatch(value)} - secrets


def _pattern(form: str, words: Collection[str]) -> str:
    text = re.escape(form)
    if len(form) > WORD_MAX and form.lower() not in words:
        return text
    part = LETTER if len(form) > WORD_MAX else r"\w"
    # The lookahead saves the slower tests at most positions.
    return f"(?={text})(?:(?<!{part})|{AFTER_ESCAPE}){text}(?!{part})"


def disguised(value: Any, hide: Callable[[str], str], without: Collection[str] = ()) -> Any:
    """Return plain values with `hide` applied to all texts but those with a key in `without`."""
    if isinstance(value, str):
        return hide(value)
    if isinstance(value, Mapping):
        return {
            key: each if key in without else disguised(each, hide, without)
            for key, each in value.items()
        }
    if isinstance(value, tuple | list):
        return type(value)(disguised(each, hide, without) for each in value)
    return value
