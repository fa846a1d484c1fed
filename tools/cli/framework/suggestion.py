"""Rewrites a command line that was refused into the one that the user meant.

    kv set a b        ──►  conclave kv put a b
    logs --tail 5 n1  ──►  conclave logs --lines 5 n1

The words of other tools come from `foreign_words`, typing mistakes from `conclave.spelling`. The
result is only printed. It keeps the cluster, and does no more than the user has asked for. This
module is imported after a usage error.
"""

from __future__ import annotations

import re
import shlex
import signal
from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

import click

from conclave.cluster.directories.known_clusters import known_clusters
from conclave.cluster.model import hints
from conclave.cluster.model.hints import NAMED_BY_ARGUMENT, WITHOUT_CLUSTER
from conclave.cluster.model.names import NAME
from conclave.cluster.model.selector import WORDS
from conclave.spelling import meant
from conclave.tools.cli.framework import foreign_words
from conclave.tools.cli.framework.errors import PROGRAM

ARGUMENTS: Final = re.compile(r"\{(.*)\}")
ATTACHED_CLUSTER: Final = re.compile(r"(?:-c|--cluster=)(.+)")
MEMBER_ID: Final = re.compile(r"[0-9a-f]{12,16}")
TAKE_NAMES: Final = ("promote", "remove", "transfer")
"""etcdctl takes the ID of a member for these commands."""
WORD_CHARACTERS_MAX: Final = 200
DESTRUCTIVE: Final = re.compile(
    r"compact|del|down|kill|recover|remove|replace|restore|rm|stop"
    r"|--(accept-.*|all|allow-.*|delete-.*|force.*|lose-disk|power-loss|recopy|wipe|yes)"
)
"""Commands and options that a typing mistake never leads to: `remote` does not mean `remove`."""
PHRASES: Final[Mapping[str, str]] = {
    **{typed: f"etcdctl {typed} {{}}" for typed in foreign_words.ETCDCTL.split(", ")},
    **{f"kube {verb}": f"kube kubectl {verb} {{}}" for verb in foreign_words.KUBECTL.split(", ")},
    **{typed: ours for ours, row in foreign_words.COMMANDS.items() for typed in row.split(", ")},
}


class Suggestion(NamedTuple):
    command: str
    """Such as `kv put` or `etcdctl`; "" = only an option of the program itself."""
    line: str
    """The whole command line, quoted for a shell."""


class Word(NamedTuple):
    text: str
    is_argument: bool = False
    """False for an option or its value."""


def suggest(
    root: click.Group, typed: Sequence[str], cluster: str | None = None
) -> Suggestion | None:
    """Return the command line that the user meant; None = no better one is known.

    Args:
        cluster: the cluster of a variable or a setting. A typed one takes precedence.
    """
    leading, words = _split_leading(list(typed))
    wants_help = words[:1] == ["help"]
    found = _find_template(root, words[1:] if wants_help else words)
    if found is None:
        return None
    template, rest = found
    if template.startswith("etcdctl "):
        return Suggestion("etcdctl", _for_etcdctl(template, [*rest, *leading], cluster))
    path, command = _command_of(root, template.split())
    name = " ".join(path)
    only_help = Suggestion(name, _line([PROGRAM, *path, "--help"]))
    passes_on = not command.context_settings.get("allow_interspersed_args", True)
    own, rest = (leading, rest) if passes_on else ([], [*leading, *rest])
    given = _with_our_options(name, command, rest)
    if given is None or wants_help:
        return only_help
    line = [*own, *_filled(template, given)]
    if sorted(line) == sorted(typed):
        return None
    arguments = [word.text for word in given if word.is_argument and word.text != "--"]
    options = [*own, *(word.text for word in given if not word.is_argument)]
    has_cluster = _split_cluster(options)[0] is not None
    if arguments and not ARGUMENTS.search(template):  # the line has lost them
        if not has_cluster and len(arguments) == 1 and _is_cluster(arguments[0]):
            cluster = arguments[0]
        elif template in foreign_words.WHOLE_CLUSTER:  # `shutdown n1` does not mean all nodes
            return only_help
    if name == "restart" and "--rolling" not in line and _may_be_several(arguments):
        line = _with_options(line, "--rolling")  # at the same time, they may lose the quorum
    if cluster and not has_cluster and "--help" not in line and _takes_cluster(path):
        line = ["-c", cluster, *line] if passes_on else _with_options(line, "-c", cluster)
    return Suggestion(name, _line([PROGRAM, *line]))


def _is_cluster(word: str) -> bool:
    return any(each.name == word for each in known_clusters())


def _takes_cluster(path: Sequence[str]) -> bool:
    """Whether a command acts on the cluster of `-c`, and has no other way to name it."""
    return bool(path) and path[0] not in WITHOUT_CLUSTER | NAMED_BY_ARGUMENT


def _may_be_several(selectors: Sequence[str]) -> bool:
    """Whether selectors may match more than one node."""
    if len(selectors) != 1:
        return bool(selectors)
    is_name = NAME.fullmatch(selectors[0]) and selectors[0] not in WORDS
    return not is_name and selectors[0] != "leader"


def _with_options(line: list[str], *options: str) -> list[str]:
    """Add options at the end of a line, or before its `--`."""
    end = line.index("--") if "--" in line else len(line)
    return [*line[:end], *options, *line[end:]]


def _split_cluster(words: list[str]) -> tuple[str | None, list[str]]:
    """Return the value of `-c` in any of its spellings, and the other words."""
    for at, word in enumerate(words):
        following = words[at + 1] if at + 1 < len(words) else None
        # etcdctl has a flag `--cluster`, which takes no value.
        if word in ("-c", "--cluster") and following and not following.startswith("-"):
            return following, [*words[:at], *words[at + 2 :]]
        if attached := ATTACHED_CLUSTER.fullmatch(word):
            return attached[1], [*words[:at], *words[at + 1 :]]
    return None, words


def _split_leading(words: list[str]) -> tuple[list[str], list[str]]:
    """Split a command line before its command."""
    at = 0
    while at < len(words) and words[at].startswith("-"):
        at += 2 if words[at] in foreign_words.LEADING_WITH_VALUE else 1
    return words[:at], words[at:]


def _find_template(root: click.Group, words: list[str]) -> tuple[str, list[str]] | None:
    """Return the command that the first words mean, as a key of COMMANDS, and the other words."""
    options = [word.partition("=")[0] for word in words if word.startswith("-")]
    names = list(takewhile(lambda word: not word.startswith("-"), words[:2]))
    for count in range(len(names), 0, -1):
        start = " ".join(names[:count])
        for phrase in (*(f"{start} {option}" for option in options), start):
            if phrase in PHRASES:
                return PHRASES[phrase], words[count:]
    if words and words[0] in foreign_words.NOUNS:
        return _find_template(root, words[1:] or ["status"])
    if words[1:] and words[0] in foreign_words.PROGRAMS:
        return _find_template(root, words[1:])
    path, command = _command_of(root, words)
    rest = words[len(path) :]
    if not isinstance(command, click.Group) or not rest or rest[0].startswith("-"):
        return " ".join([*path, "{}"]), rest
    if near := _harmless_match(rest[0], command.list_commands(click.Context(command))):
        return _find_template(root, [*path, near, *rest[1:]])
    return ("drill run {}", rest) if path == ["drill"] and _is_drill(rest[0]) else None


def _harmless_match(word: str, known: Sequence[str]) -> str:
    near = meant(word, known)
    return "" if DESTRUCTIVE.fullmatch(near) else near


def _is_drill(word: str) -> bool:
    from conclave.tools.drill.library import NAMES

    return word in NAMES or "." in word or "/" in word


def _command_of(root: click.Group, words: Sequence[str]) -> tuple[list[str], click.Command]:
    """Return the first words that name a command, and that command."""
    path = list[str]()
    command: click.Command = root
    for word in words:
        if not isinstance(command, click.Group):
            break
        if (inner := command.get_command(click.Context(command), word)) is None:
            break
        path, command = [*path, word], inner
    return path, command


def _with_our_options(name: str, command: click.Command, typed: list[str]) -> list[Word] | None:
    """Replace the options that a command lacks. None = one of them has no counterpart.

    Such an option is never just left out: it may be the `--dry-run` of a harmful command.
    """
    options = {
        spelled: option
        for option in command.get_params(click.Context(command))
        if isinstance(option, click.Option)
        for spelled in (*option.opts, *option.secondary_opts)
    }
    passes_on = not command.context_settings.get("allow_interspersed_args", True)
    done, left = list[Word](), list(typed)
    while left:
        word = left.pop(0)
        is_option = word.startswith("-") and word != "-"
        if word == "--" or name == "kube kubectl" or (passes_on and not is_option):
            return [*done, *(Word(each, is_argument=True) for each in (word, *left))]
        if not is_option:
            is_id = name in TAKE_NAMES and MEMBER_ID.fullmatch(word)
            done.append(Word("NODE" if is_id else word, is_argument=True))
        elif (ours := _our_option(name, options, word, left)) is not None:
            done += ours
        else:
            return None
    return done


def _our_option(
    name: str, options: Mapping[str, click.Option], word: str, left: list[str]
) -> list[Word] | None:
    """Return the words for one option. Its value is removed from `left`."""
    option, equals, value = word.partition("=")
    value = value if equals else left[0] if left else ""
    if word == "--cluster" and value[:1] in ("", "-"):  # etcdctl's flag for all members
        return []
    table = dict(foreign_words.OPTIONS.get(name, {}))
    for typed, ours in foreign_words.OPTIONS[""].items():
        if typed.split()[0] not in options and (not ours or ours.split()[0] in {*options, "-vv"}):
            table.setdefault(typed, ours)
    for typed in (*((f"{option} {value}", f"{option} {{}}") if value else ()), word):
        if typed in table:
            if typed != word and not equals:
                del left[:1]
            return list(_replacement(table[typed], value))
    if name == "kill" and _is_signal(word[1:]):
        return [Word("--signal"), Word(word[1:])]
    if name == "logs" and word[1:].isdecimal():
        return [Word("--lines"), Word(word[1:])]
    if option not in options:
        near = _harmless_match(option, [each for each in options if each.startswith("--")])
        if not near:  # short options may be joined, also with a value: -vv, -n5
            return [Word(word)] if word[:2] in options and word[1] != "-" else None
        word, option = near + word.removeprefix(option), near
    takes_value = not (options[option].is_flag or options[option].count or equals)
    if takes_value and not left:
        return [Word(word)] if name == "status" else None  # only its --watch needs no value
    return [Word(word), Word(left.pop(0))] if takes_value else [Word(word)]


def _replacement(ours: str, value: str) -> Iterator[Word]:
    for word in ours.split():
        has_unit = word == "{}s" and not value.isdecimal()
        is_argument = word == "all" or ours in ("{}", "--follow {}")
        yield Word(value if has_unit else word.replace("{}", value), is_argument and word[0] != "-")


def _is_signal(text: str) -> bool:
    name = "SIG" + text.upper().removeprefix("SIG")
    return text.isdecimal() or name in signal.Signals.__members__


def _filled(template: str, given: Sequence[Word]) -> list[str]:
    """Return a template with the user's words. Its own options come before a `--`."""
    braces = ARGUMENTS.search(template)
    if braces is None:
        return [*template.split(), *(word.text for word in given if not word.is_argument)]
    before, after = template[: braces.start()].split(), template[braces.end() :].split()
    words = [word.text for word in given]
    if not any(word.is_argument for word in given):
        words = [*shlex.split(braces[1]), *words]
    return [*before, *after, *words] if "--" in words else [*before, *words, *after]


def _for_etcdctl(template: str, typed: list[str], cluster: str | None) -> str:
    """Return a line that runs etcdctl on the chosen cluster."""
    named, words = _split_cluster(typed)
    variables = hints.command("env", c=named or cluster)
    line = _filled(template, [Word(word, is_argument=True) for word in words])
    return f'eval "$({variables})"; {_line(line)}'


def _line(words: Sequence[str]) -> str:
    """Quote words for a shell. Passwords and words that cannot be shown become placeholders."""
    shown = list[str]()
    for before, word in zip(["", *words], words, strict=False):
        name, equals, value = word.partition("=") if word.startswith("--") else ("", "", word)
        option = name if equals else before
        if option.startswith("--") and option.endswith("password") and (equals or not name):
            word = f"{name}{equals}PASSWORD"
        elif option.startswith("--") and option.endswith("user") and ":" in value:
            word = f"{name}{equals}{value.partition(':')[0]}:PASSWORD"
        fits = word.isprintable() and len(word) <= WORD_CHARACTERS_MAX
        shown.append(shlex.quote(word) if fits else "VALUE")
    return " ".join(shown)
