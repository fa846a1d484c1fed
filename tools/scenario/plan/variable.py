"""Variables in drill files: `${NAME}` stands for the value of an environment variable. Pure.

    env: {API_TOKEN: "${TOKEN}"}

The value is often a secret, and reports are made to be passed on. So reports and messages name the
variable: a text remembers how it was written (`FilledText`), and the output of programs is searched
for the values (`hiding`). A replay reads the variables again.

`$${NAME}` is the text `${NAME}`. A variable that a shell command sets itself needs no such escape:

    exec: for i in 1 2 3; do echo ${i}; done

In a drill with the key `kubernetes`, each program has a KUBECONFIG of its own. So `${KUBECONFIG}`
stands for itself there (`LATE`), and the program's shell replaces it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

VARIABLE: Final = re.compile(r"(?<!\$)\$\{([A-Za-z_][A-Za-z0-9_]*)\}")
"""A variable: `${TOKEN}`, but not `$${TOKEN}`."""
ESCAPED: Final = re.compile(r"\$(\$\{[A-Za-z_][A-Za-z0-9_]*\})")
"""An escaped variable: `$${TOKEN}`."""
LATE: Final = {"KUBECONFIG": "${KUBECONFIG}"}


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
    # `for i in 1 2`, or `read -r i`
    loop = rf"\bfor\s+{name}\b|\bread\s[^;\n]*\b{name}\b"
    # `i=1;`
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
