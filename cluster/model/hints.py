"""A hint tells the user what to do next. It is a value of prose and commands. Pure.

    hint = then("free some space", command("start", "n2"))
    str(hint.on("prod"))        # free some space, then conclave start n2 -c prod

Code that raises an error rarely knows its cluster. The boundary to the user does: the management
socket, the command line, the Python API, and each document with a hint. It calls `on`, because a
command without `-c` may reach another cluster. Code reads the `commands` of a hint, never its text.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

OptionValue = str | int | float | bool | Sequence[str] | None
REPETITION: Final = ""
"""The method of the command that has just failed."""
WITHOUT_CLUSTER: Final = frozenset(
    {
        "completion",
        "drill",
        "explore",
        "help",
        "kube.scenario",
        "ls",
        "mirror",
        "run",
        "target",
        "version",
    }
)
"""These commands use no cluster, or start their own unless `-c` names one."""
NAMED_BY_ARGUMENT: Final = frozenset({"connect", "rm"})
"""These commands take the name of the cluster as their argument."""


class Command(NamedTuple):
    """A command of conclave in a hint."""

    method: str
    """The words of its name with dots between them, such as `snapshot.restore`."""
    arguments: tuple[str, ...] = ()
    options: tuple[tuple[str, str | None], ...] = ()
    """The name of each option without its dashes, and its value; None = it is a flag."""
    cluster: str | None = None

    def has_option(self, name: str) -> bool:
        return any(each == name for each, _ in self.options)

    @property
    def lacks_cluster(self) -> bool:
        """Whether it acts on the cluster of its hint, and does not name that yet."""
        if self.cluster is not None or self.has_option("c") or self.has_option("help"):
            return False
        if self.method in NAMED_BY_ARGUMENT:
            return not self.arguments
        if self.method == REPETITION or self.has_option("endpoints"):
            return False
        if self.method == "drill.service":  # the only drill that needs a running cluster
            return True
        return WITHOUT_CLUSTER.isdisjoint((self.method, self.method.split(".")[0]))

    def __str__(self) -> str:
        """The command line for a POSIX shell."""
        arguments, options = list(self.arguments), list[str]()
        for name, value in self.options:
            options.append(f"-{name}" if len(name) == 1 else f"--{name}")
            if value is not None:
                options.append(value)
        if self.method in NAMED_BY_ARGUMENT and not arguments:
            arguments = [self.cluster or "NAME"]
        elif self.cluster is not None:
            options += ["-c", self.cluster]
        if self.method == REPETITION:
            again = "run the command again"
            return f"{again} with {joined(options)}" if options else again
        looks_like_option = any(each.startswith("-") and each != "-" for each in arguments)
        if looks_like_option and "--" not in arguments:
            arguments.insert(0, "--")
        end = arguments.index("--") if "--" in arguments else len(arguments)
        name_words = self.method.split(".")
        return joined(["conclave", *name_words, *arguments[:end], *options, *arguments[end:]])


class Hint:
    """Prose and commands, in the order in which they are read. An empty hint is false."""

    __slots__ = ("parts",)

    def __init__(self, *parts: Hint | Command | str) -> None:
        flat = (
            each for part in parts for each in (part.parts if isinstance(part, Hint) else [part])
        )
        self.parts: tuple[Command | str, ...] = tuple(filter(None, flat))

    @property
    def commands(self) -> list[Command]:
        return [part for part in self.parts if isinstance(part, Command)]

    def replacing(self, change: Callable[[Command], Hint | Command]) -> Hint:
        """The hint with the result of a function in the place of each command."""
        return Hint(*(change(part) if isinstance(part, Command) else part for part in self.parts))

    def on(self, cluster: str, *, is_ephemeral: bool = False) -> Hint:
        """The hint for a cluster. A command that already names a cluster keeps it."""
        hint = self._keeping_data(cluster) if is_ephemeral else self
        return hint.replacing(
            lambda each: each._replace(cluster=cluster) if each.lacks_cluster else each
        )

    def repeating_on(self, cluster: str) -> Hint:
        """The hint for a command that has chosen its cluster by itself, and may choose another."""
        return self.replacing(
            lambda each: each._replace(cluster=cluster) if each.method == REPETITION else each
        )

    def _keeping_data(self, cluster: str) -> Hint:
        """Save a snapshot before `down`, which deletes the data of an ephemeral cluster."""
        own = [each for each in self.commands if each.cluster in (None, cluster)]
        methods = {each.method for each in own}
        if "down" not in methods or "snapshot.save" in methods:
            return self
        # With `rm` or `stop` beside it, `down` is what the user has asked for.
        if "rm" in methods or "stop" in methods:
            return self
        down = next(each for each in own if each.method == "down")
        save = command("snapshot.save", "FILE")
        return Hint(
            self.replacing(lambda each: then(save, Hint(each)) if each is down else each),
            "; down deletes an ephemeral cluster's data, so add --from-snapshot FILE to up",
        )

    def document(self) -> list[str | dict[str, Any]]:
        """The parts as JSON."""
        return [part._asdict() if isinstance(part, Command) else part for part in self.parts]

    @classmethod
    def from_document(cls, parts: Iterable[str | Mapping[str, Any]]) -> Hint:
        return cls(*(part if isinstance(part, str) else _command_from(part) for part in parts))

    def __str__(self) -> str:
        return "".join(map(str, self.parts))

    def __repr__(self) -> str:
        return f"Hint({', '.join(map(repr, self.parts))})"

    def __bool__(self) -> bool:
        return bool(self.parts)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Hint) and self.parts == other.parts

    def __hash__(self) -> int:
        return hash(self.parts)


def _command_from(document: Mapping[str, Any]) -> Command:
    options = tuple((name, value) for name, value in document["options"])
    return Command(document["method"], tuple(document["arguments"]), options, document["cluster"])


def command(method: str, /, *arguments: str | int, **options: OptionValue) -> Hint:
    """A hint of one command: `command("restart", "all", rolling=True)`.

    An option that is None or False is left out, and one with a list is repeated. `from_` stands
    for `--from`. Values are quoted when the hint is rendered, so callers pass them as they are.
    """
    given: list[tuple[str, str | None]] = []
    for keyword, value in options.items():
        name = keyword.removesuffix("_").replace("_", "-")
        if value is True:
            given.append((name, None))
        elif value is None or value is False:
            continue
        elif isinstance(value, str | int | float):
            given.append((name, str(value)))
        else:
            given += [(name, each) for each in value]
    return Hint(Command(method, tuple(map(str, arguments)), tuple(given)))


def again(**options: OptionValue) -> Hint:
    """The hint to run the failed command again, with some more options."""
    return command(REPETITION, **options)


def separated(separator: str, *hints: Hint | str | None) -> Hint:
    """The hints that are not empty, with a text between them."""
    parts = [part for each in hints if each for part in (separator, each)]
    return Hint(*parts[1:])


def then(*steps: Hint | str | None) -> Hint:
    """Steps that the user takes one after the other."""
    return separated(", then ", *steps)


def either(*choices: Hint | str | None) -> Hint:
    """Choices of which the user takes one. The safest comes first."""
    return separated(", or ", *choices)


def joined(words: Iterable[str]) -> str:
    """A command line for a POSIX shell, in printable characters."""
    return " ".join(map(quoted, words))


def quoted(word: str) -> str:
    """A word for a shell. Unprintable bytes need the quoting of POSIX.1-2024, as in `$'\\377'`.

    `##` and `::` are escaped too, because CI systems take them for commands in a log.
    """
    if word.isprintable() and "##" not in word and "::" not in word:
        return shlex.quote(word)
    content = word.encode(errors="surrogateescape")
    plain = (chr(b) if 32 < b < 127 and b not in b"\\'#:" else f"\\{b:03o}" for b in content)
    return f"$'{''.join(plain)}'"


# The hints that several topics give.

AS_ROOT: Final = again(user="root")
"""The hint if a real etcd refuses a request of the supervisor."""
NOSPACE: Final = "the NOSPACE alarm is active: puts fail because a database has reached its quota"
DEFRAG: Final = command("defrag", "running")
"""`defrag all` fails for a node that is down."""
FREE_SPACE: Final = command("repair")
"""For a full database whose contents are unknown. It measures them before it discards history."""
FREE_SPACE_HINT: Final = Hint(
    FREE_SPACE, "  # frees the space of old revisions, and keeps current values"
)
LARGER_QUOTA: Final = command("up", rolling=True, quota_backend_bytes="SIZE")


def free_connections_hint(node: str, port: int) -> Hint:
    """The hint for a node at its limit of client connections."""
    comment = f"  # closes them; `ss -tnp dport = :{port}` shows their programs"
    return Hint(command("restart", node), comment)
