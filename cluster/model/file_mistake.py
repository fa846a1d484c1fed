"""Finds the real cause when a reader refuses a user's file. Pure.

A parser reports where it gave up, which is often not where the mistake is. The file may be of
another kind or in another format, or have a character that only looks like ASCII. Readers ask this
module only after they have failed, so it never changes what a file means.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import Enum
from itertools import islice
from pathlib import PurePath
from shlex import join, quote
from typing import Final, NamedTuple

from conclave.lookalike import describe, lookalikes, plain, remedy

CHARACTERS_MAX: Final = 1 << 15
LINES_MAX: Final = 20
"""Limits of the search for a character, which reads the file again for each suspect line."""
KEY: Final = re.compile(r"""^(?:["']?([\w-]+)["']?[ \t]*[:=]|\[+([\w-]+))""", re.MULTILINE)
"""A key at the start of a line in YAML or TOML, or the first part of a table's name."""
YAML_START: Final = re.compile(r"\A(?:[ \t]*(?:#.*)?\n)*(?:---|\{|[\w-]+:\s)")
TOML_START: Final = re.compile(r"\A(?:[ \t]*(?:#.*)?\n)*(?:\[+[\w.-]+\]+\s|[\w-]+[ \t]*=)")
PYTHON_DRILL: Final = re.compile(r"^@(?:\w+\.)?drill\(", re.MULTILINE)
IMAGE: Final = re.compile(r"""[\s{]"?(?:image|build)"?[ \t]*:""")
MARKUP: Final = re.compile(r"\s*(?:(\{\\rtf)|<!doctype html|<html)", re.IGNORECASE)
FOREIGN_LINES: Final = {
    re.compile(r"^```\w*$", re.MULTILINE): "a Markdown code fence (```)",
    re.compile(r"^[ \t]*(?://.*|/\*.*\*/)$", re.MULTILINE): "a comment with // or /*",
}
ETCD_KEYS: Final = frozenset({"data-dir", "listen-client-urls", "initial-cluster"})


class FileKind(Enum):
    """A kind of file: its name, and the command that takes it."""

    DRILL = "a drill", "conclave drill validate {}"
    TARGET = "a target file", "conclave target check {}"
    REPORT = "a drill report", "conclave drill report {}"
    SETTINGS = "a settings file", "conclave up, which reads ./conclave.toml"
    COMPOSE = "a compose file", "conclave service add --compose {}"
    ETCD = "an etcd configuration file", "conclave-etcd --config-file {}"
    KUBECONFIG = "a kubeconfig", "kubectl --kubeconfig {} cluster-info"
    MANIFEST = "a Kubernetes manifest", "kubectl diff -f {}"

    def command(self, path: PurePath) -> str:
        named = path.parent if self is FileKind.REPORT else path
        return self.value[1].replace("{}", quote(as_argument(named)))


def as_argument(path: PurePath | str) -> str:
    """Return a path in a form that no command takes for an option."""
    return f"./{path}" if str(path).startswith("-") else str(path)


class Problem(NamedTuple):
    """What is wrong with a file."""

    text: str
    line: int = 0
    """From 1; 0 = the whole file."""
    hint: str = ""


Reader = Callable[[str], Problem | None]
"""Reads a text, and returns its first problem."""


def real_cause(text: str, path: PurePath, expected: FileKind, read: Reader) -> Problem | None:
    """Return why `read` refuses the text of a file; None = its own message says it best."""
    return (
        _other_kind(text, path, expected)
        or _other_format(text, path, expected)
        or _foreign_line(text, path, read)
        or _character(text, path, read)
    )


def _other_kind(text: str, path: PurePath, expected: FileKind) -> Problem | None:
    """Return the problem of a file that is of another kind."""
    if markup := MARKUP.match(text):
        what = "rich text (RTF)" if markup[1] else "a web page"
        return Problem(f"{path} is {what}, not {expected.value[0]}", hint="save it as plain text")
    kinds = list(_kinds(text, path))
    if not kinds or expected in kinds:
        return None
    message = f"{path} is {kinds[0].value[0]}, not {expected.value[0]}"
    return Problem(message, hint=kinds[0].command(path))


def _kinds(text: str, path: PurePath) -> Iterator[FileKind]:
    keys = {"".join(found) for found in KEY.findall(text)}
    with suppress(ValueError, TypeError, RecursionError):
        keys = set(json.loads(text))
    signs = {
        FileKind.REPORT: "schema" in keys and '"conclave/drill-report.' in text,
        FileKind.DRILL: "steps" in keys or PYTHON_DRILL.search(text),
        FileKind.TARGET: "members" in keys,
        FileKind.COMPOSE: "services" in keys and IMAGE.search(text),
        FileKind.SETTINGS: "up" in keys or path.name in ("conclave.toml", "config.toml"),
        FileKind.ETCD: keys & ETCD_KEYS,
        FileKind.KUBECONFIG: {"clusters", "contexts"} <= keys,
        FileKind.MANIFEST: {"apiVersion", "kind"} <= keys,
    }
    return (kind for kind, found in signs.items() if found)


def _other_format(text: str, path: PurePath, expected: FileKind) -> Problem | None:
    """Return the problem of a file whose name promises another format than it has."""
    names = {".py": "Python", ".toml": "TOML", ".yaml": "YAML"}
    read_as = path.suffix.lower() if path.suffix.lower() in names else ".yaml"
    if PYTHON_DRILL.search(text):
        suffix = ".py"
    elif YAML_START.match(text) and (read_as == ".py" or "=" not in text):
        suffix = ".yaml"
    elif TOML_START.match(text) and read_as != ".py" and not re.search(r"(?m)^[\w-]+:\s", text):
        suffix = ".toml"
    else:
        return None
    if suffix == read_as or (read_as == ".py" and expected is not FileKind.DRILL):
        return None
    message = f"{path} is written in {names[suffix]}, but is read as {names[read_as]}"
    if expected in (FileKind.DRILL, FileKind.TARGET):
        rename = join(["mv", "-i", as_argument(path), as_argument(path.with_suffix(suffix))])
        return Problem(message, hint=rename)
    form = 'key = "value"' if read_as == ".toml" else "key: value"
    return Problem(message, hint=f"edit {path}, and write {form}")


def _foreign_line(text: str, path: PurePath, read: Reader) -> Problem | None:
    """Return the first line in the syntax of another language, if the reader fails at such."""
    for pattern, name in FOREIGN_LINES.items():
        if (found := pattern.search(text)) and read(pattern.sub("", text)) != read(text):
            line = text.count("\n", 0, found.start()) + 1
            return Problem(f"{path}:{line}: {name} is not allowed here; delete it", line)
    return None


def _character(text: str, path: PurePath, read: Reader) -> Problem | None:
    """Return the first line whose look-alike characters matter to the reader.

    A dash in a title or a comment is harmless. So a line is only blamed if the reader gets further
    with ASCII in its place.
    """
    if len(text) > CHARACTERS_MAX or plain(text) == text or (problem := read(text)) is None:
        return None
    lines = text.split("\n")
    suspects = (n for n, line in enumerate(lines) if plain(line) != line and line[:1] != "#")
    nearest = islice(sorted(suspects, key=lambda n: abs(n + 1 - problem.line)), LINES_MAX)
    for at in sorted(nearest):
        after = read("\n".join([*lines[:at], plain(lines[at]), *lines[at + 1 :]]))
        # A lone apostrophe in a text would open a quotation, and fail in a later line.
        opens = any(plain(lines[at]).count(sign) % 2 for sign in "'\"") and problem.line != at + 1
        if after is None or (after != problem and after.line != at + 1 and not opens):
            column, meant = _culprit(lines, at, after, read)
            found = f"the line has {describe(lines[at][column])} in column {column + 1}"
            return Problem(f"{path}:{at + 1}: {found}; {remedy(meant)}", at + 1)
    return None


def _culprit(lines: list[str], at: int, after: Problem | None, read: Reader) -> tuple[int, str]:
    """Return the first character of a line that must be replaced for the result `after`."""
    line = lines[at]
    found = list(islice(lookalikes(line), LINES_MAX))
    for column, meant in found[:-1]:
        kept = plain(line[:column]) + line[column] + plain(line[column + 1 :])
        if read("\n".join([*lines[:at], kept, *lines[at + 1 :]])) != after:
            return column, meant
    return found[-1]
