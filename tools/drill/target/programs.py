"""Turns a shell command into a harmless one that only checks that its programs exist. Pure.

For `cd /opt && sudo -n ./start etcd`, the result changes to /opt, looks for `sudo`, and asks
whether sudo may run `./start etcd`.

Only what is certain is looked for. A program whose name the shell computes is left out, and so is
all that follows `case`, a function, a here-document or a change of PATH.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

TOKEN: Final = re.compile(
    r"""(?P<comment>\#[^\n]*) | (?P<redirection>\d*(?:<<|[<>]&|>>|[<>])) | (?P<end>[;&|()\n])
    | (?P<word>(?:\$\([^()]*\) | `[^`]*` | '[^']*' | "(?:\\.|[^"\\])*" | \\. | [^\s;&|()<>])+)""",
    re.VERBOSE | re.DOTALL,
)
ASSIGNMENT: Final = re.compile(r"[A-Za-z_]\w*=")
COMPUTED: Final = re.compile(r"[$`*?]")
KEYWORDS: Final = frozenset(
    {"if", "then", "elif", "else", "fi", "while", "until", "do", "done", "!", "{", "}"}
)
OPEN, CLOSE = "( :", ") || exit"
SHELLS: Final = frozenset({"sh", "dash", "bash"})
WRAPPERS: Final[Mapping[str, str]] = {
    "sudo": "CDghpRTUu",
    "env": "Cu",
    "nice": "n",
    "timeout": "ks",
    **dict.fromkeys(("exec", "nohup", "setsid"), ""),
}
"""Programs that run another one → the letters of their options that take a value."""


def harmless_command(text: str) -> str:
    """Return a command that fails, with the reason, if `text` has a mistake of syntax or lacks a
    program. It runs none of them."""
    return f"/bin/sh -nc {shlex.quote(text)} || exit\n{_script(text)}"


def _script(text: str) -> str:
    lines = list(_searches(text))
    unclosed = lines.count(OPEN) - lines.count(CLOSE)
    return "\n".join([*lines, *[CLOSE] * unclosed])


def _searches(text: str) -> Iterator[str]:
    for words in _simple_commands(text):
        if words in (["("], [")"]):  # a `cd` ends with its subshell
            yield OPEN if words == ["("] else CLOSE
            continue
        while words and (words[0] in KEYWORDS or ASSIGNMENT.match(words[0])):
            if words.pop(0).startswith("PATH="):
                return
        if not words or words[0] == "for":
            continue
        if words[0] in ("case", ".") or any(word.startswith("PATH=") for word in words):
            return
        if words[0] == "cd":
            if COMPUTED.search("".join(words)):
                return
            yield f"{' '.join(words)} || exit"
        else:
            yield from _search(words)


def _simple_commands(text: str) -> Iterator[list[str]]:
    """Yield the words of each command as they are written, without redirections. A parenthesis
    stands alone."""
    words, is_file = list[str](), False
    for token in TOKEN.finditer(text.replace("\\\n", "")):
        if token[0].endswith("<<") or (token[0] == "(" and words and words[-1] not in KEYWORDS):
            return
        if token.lastgroup == "end":
            yield words
            yield [token[0]] if token[0] in "()" else []
            words = []
        elif token.lastgroup == "word" and not is_file:
            words.append(token[0])
        is_file = token.lastgroup == "redirection"
    yield words


def _search(words: Sequence[str]) -> Iterator[str]:
    """Yield the commands that look for a program, and for the one that it runs."""
    program, *arguments = words
    if COMPUTED.search(program):
        return
    found = f"[ -f {program} ] && [ -x {program} ]" if "/" in program else f"command -v {program}"
    lacks = "is missing or not executable" if "/" in program else "is missing"
    yield f"{{ {found}; }} >/dev/null || {{ echo {program} {lacks}; exit 1; }}"
    name = program.rpartition("/")[2]
    if name in SHELLS:
        yield from _search_script(arguments)
    elif name in WRAPPERS:
        options, inner = _split_options(arguments, WRAPPERS[name])
        inner = inner[1:] if name == "timeout" else inner
        if inner and name == "sudo":
            yield from _ask_sudo(options, inner)
        elif inner:
            yield from _search(inner)


def _search_script(arguments: Sequence[str]) -> Iterator[str]:
    options, rest = _split_options(arguments, "o")
    if not rest or (COMPUTED.search(rest[0]) and not rest[0].startswith("'")):
        return
    if any(re.fullmatch(r"-[a-z]*c", option) for option in options):
        yield f"{OPEN}\n{_script(shlex.split(rest[0])[0])}\n{CLOSE}"
    elif not options:
        yield f"[ -r {rest[0]} ] || {{ echo {rest[0]} is missing; exit 1; }}"


def _ask_sudo(options: Sequence[str], words: Sequence[str]) -> Iterator[str]:
    """`sudo -l` finds a program on sudo's own PATH, and says whether the account may run it."""
    command = " ".join(words)
    if COMPUTED.search(" ".join([*options, command])) or {"-i", "-s"} & {*options}:
        return
    user = options[options.index("-u") :][:2] if "-u" in options else []
    ask = " ".join(["sudo -n -l", *user, "--", command])
    yield f'why=$({ask} 2>&1) || {{ echo "${{why:-sudo does not allow it}}"; exit 1; }}'
    name = words[0].rpartition("/")[2]
    if name in SHELLS or name in WRAPPERS:  # if sudo allows a shell, look there as that account
        inner = shlex.quote("\n".join(_search(words)))
        shell = " ".join(["sudo -n", *user, "/bin/sh -c"])
        yield f"if {shell} : 2>/dev/null; then {shell} {inner} || exit; fi"


def _split_options(words: Sequence[str], with_value: str) -> tuple[Sequence[str], Sequence[str]]:
    """Return the options and assignments, and the other words."""
    place = 0
    while place < len(words) and (words[place].startswith("-") or ASSIGNMENT.match(words[place])):
        word = words[place]
        short = word.startswith("-") and not word.startswith("--")
        if not short and word in ("--user", "--group", "--signal", "--kill-after", "--chdir"):
            return words, ()
        takes_value = [letter in with_value for letter in word[1:]]
        place += 2 if short and any(takes_value[-1:]) and not any(takes_value[:-1]) else 1
    return words[:place], words[place:]
