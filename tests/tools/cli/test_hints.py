"""Every command and option that a message names exists. The messages are read from the source."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

import click
import pytest

from conclave.tools.cli.program import conclave

ROOT = Path(__file__).parents[3]
OTHER_PROGRAMS = ("tools/etcd", "tools/bench", "node/proto")
"""Folders that do not speak for the program `conclave`."""
LAUNCH = ("up", "run")
DRILLS = ("drill run", "drill chaos", "drill replay")
SHOWN_BY = {
    # Drills and `kube up` start clusters too.
    "cluster/client/launch.py": (*LAUNCH, *DRILLS, "kube up"),
    "cluster/daemon/": (*LAUNCH, *DRILLS, "kube up"),
    "cluster/engine/binary.py": (*LAUNCH, *DRILLS),
    "cluster/engine/command.py": (*LAUNCH, *DRILLS),
    "cluster/engine/etcd.py": ("link", "slow", "failpoint", *DRILLS),
    "cluster/settings/engine_defaults.py": (*LAUNCH, *DRILLS),
    "cluster/host/": (*LAUNCH, "status"),
    "cluster/resources/ports.py": (*LAUNCH, "start", "service add"),
    "cluster/service_settings": (*LAUNCH, *DRILLS, "service add"),
    "cluster/services/": (*LAUNCH, *DRILLS, "start", "service add"),
    "tools/cli/options/connection.py": ("kv get", "snapshot save", "bench", "check", "mirror"),
    "tools/drill/report/archive.py": (*DRILLS, "run"),
}
"""Modules whose hints several commands show. An option that stands alone there must suit all."""
FOREIGN = re.compile(
    r"\b(etcdctl|etcdutl|docker|podman|kubectl|helm|systemctl|ssh|sudo|pip|container|ulimit"
    r"|journalctl|ls|rm|df|mkdir|chown|chmod|iconv|ip|age)\b"
)
CLAUSE_END = re.compile(r"[,;:()`|·\n]|\. |\s(?:or|then|and|with|without|--)\s|\s&&\s")
OPTION = re.compile(r"(?<![\w{}-])(?:--[a-z][a-z-]*|-[a-z])(?![\w{-])")


class Message(NamedTuple):
    file: str
    line: int
    text: str
    is_hint: bool


def messages_in(source: str, file: str) -> Iterator[Message]:
    """Yield all texts of a module, with `{}` for the values in them."""
    nodes = list(ast.walk(ast.parse(source)))
    parts = {part for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
    hints = [node.value for node in nodes if isinstance(node, ast.keyword) and node.arg == "hint"]
    for node in nodes:
        if isinstance(node, ast.Assign | ast.AnnAssign) and node.value:
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            hints += [node.value] if "hint" in getattr(target, "id", "").lower() else []
    in_hints = {inner for hint in hints for inner in ast.walk(hint)}
    for node in nodes:
        if isinstance(node, ast.JoinedStr):
            pieces = (p.value if isinstance(p, ast.Constant) else "{}" for p in node.values)
            yield Message(file, node.lineno, "".join(pieces), node in in_hints)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in parts:
            yield Message(file, node.lineno, node.value, node in in_hints)


@cache
def options_by_command() -> dict[str, set[str]]:
    """The options of each command. A group has those of its commands."""
    found: dict[str, set[str]] = {}

    def collect(path: str, command: click.Command) -> set[str]:
        own = {"--help", *(name for p in command.params for name in (*p.opts, *p.secondary_opts))}
        if isinstance(command, click.Group):
            context = click.Context(command)
            for name in command.list_commands(context):
                own |= collect(f"{path} {name}".strip(), command.get_command(context, name))
        found[path] = own
        return own

    collect("", conclave)
    return found


def commands_that_show(file: str) -> tuple[str, ...]:
    """The commands that an option without a command has to suit; "" = any command."""
    if file.startswith("tools/cli/commands/") and Path(file).stem in options_by_command():
        return (Path(file).stem,)
    return next((names for start, names in SHOWN_BY.items() if file.startswith(start)), ("",))


def mistakes(message: Message) -> Iterator[str]:
    if not message.is_hint and "conclave " not in message.text:
        return
    known = options_by_command()
    for clause in CLAUSE_END.split(message.text):
        named = re.search(r"(?<![\w./-])conclave(?: -c \S+)? ([a-z]+)(?: ([a-z]+))?", clause)
        if named and named[1] in known:
            inner = f"{named[1]} {named[2]}"
            is_group = any(name.startswith(f"{named[1]} ") for name in known)
            if message.is_hint and is_group and named[2] and inner not in known:
                yield f"there is no command {inner}"
            commands, rest = (inner if inner in known else named[1],), clause[named.start() :]
        elif named and message.is_hint and clause.strip().startswith("conclave"):
            yield f"there is no command {named[1]}"
            continue
        elif message.is_hint and not FOREIGN.search(clause):
            commands, rest = commands_that_show(message.file), clause
        else:
            continue
        for option in OPTION.findall(rest):
            if lacking := [name for name in commands if option not in known[name]]:
                yield f"conclave {lacking[0] or 'COMMAND'} has no {option}"


def test_messages_name_only_commands_and_options_that_exist() -> None:
    files = [
        str(path.relative_to(ROOT))
        for folder in ("cluster", "node", "store", "tools", "transport")
        for path in sorted((ROOT / folder).rglob("*.py"))
    ]
    messages = [
        message
        for file in files
        if not file.startswith(OTHER_PROGRAMS)
        for message in messages_in((ROOT / file).read_text(), file)
    ]

    found = [f"{m.file}:{m.line}: {mistake}" for m in messages for mistake in mistakes(m)]

    assert not found, "\n".join(found)
    assert sum(message.is_hint for message in messages) > 200


@pytest.mark.parametrize(
    ("file", "source", "mistake"),
    [
        ("a.py", 'say(f"next: conclave up -c {name} --wipe")', "conclave up has no --wipe"),
        ("a.py", 'E(hint="conclave kv get --count 1")', "conclave kv get has no --count"),
        ("a.py", 'E(hint="wait, then conclave reboot")', "there is no command reboot"),
        ("a.py", 'E(hint="conclave service remove x")', "there is no command service remove"),
        ("a.py", 'hint = "use --harder"', "conclave COMMAND has no --harder"),
        ("tools/cli/commands/ls.py", 'E(hint="add --yes")', "conclave ls has no --yes"),
        ("cluster/engine/binary.py", 'E(hint="--etcd PATH")', "conclave drill run has no --etcd"),
    ],
)
def test_wrong_message_is_found(file: str, source: str, mistake: str) -> None:
    assert [found for each in messages_in(source, file) for found in mistakes(each)] == [mistake]
