"""The words of other tools, and typing mistakes, lead to the command that was meant."""

from __future__ import annotations

import shlex
from pathlib import Path

import click
import pytest

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.foreign_words import OPTIONS
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.framework.suggestion import PHRASES, suggest
from conclave.tools.cli.program import conclave
from tests.support.command import RunConclave, error_of

VALUES = {"--tail": "5", "-t": "5", "--time": "5", "--wait-timeout": "5", "--replicas": "3"}
VALUES |= {"-S": "5m", "--command-timeout": "5s", "--revision": "5", "-p": "8000"}
VALUES |= {"-s": "TERM", "-n": "9", "-e": "A=b", "-f": "FILE", "--workdir": "."}
"""Values of options that do not take a name."""
ARGUMENTS = {"kv": "KEY", "service": "NAME", "drill": "FILE", "target": "FILE", "wait": "ready"}
ARGUMENTS |= dict.fromkeys(("start", "stop", "restart", "resume", "kill"), "n1")


def value_of(option: str) -> str:
    return VALUES.get(option, "name")


def parse(line: str) -> None:
    """Parse a command line with its values, without running it."""
    program, *words = shlex.split(line)
    assert program == "conclave"
    ctx = click.Context(conclave, obj=Session())
    while isinstance(ctx.command, click.Group):
        name = words.pop(0)
        command = ctx.command.get_command(ctx, name)
        assert command is not None, line
        ctx = click.Context(command, ctx, name)
    assert not ctx.command.make_context(ctx.info_name, words, ctx.parent).args, line


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("unpause n2", "resume n2"),
        ("kv set a 'b; c'", "kv put a 'b; c'"),
        ("set -- -a b", "kv put -- -a b"),
        ("health --wait --timeout 5s", "wait healthy --timeout 5s"),
        ("-c x ps -a", "status -c x"),
        ("member list -w table", "status"),
        ("endpoint status --cluster -w json", "status --json"),
        ("member promote n4", "promote n4"),
        ("member remove 8e9e05c52164694d", "remove NODE"),
        ("node rm n1", "remove n1"),
        ("defrag --cluster", "defrag all"),
        ("--user root:secret get a", "kv get --user root:PASSWORD a"),
        ("put a b --password=secret", "kv put a b --password=PASSWORD"),
        ("put a 'two\nlines'", "kv put a VALUE"),
        ("kv ls", "kv get '' --prefix --keys-only"),
        ("kill -9 n1", "kill --signal 9 n1"),
        ("kill n1 -TERM", "kill n1 --signal TERM"),
        ("logs --tail=5 -f n1", "logs --lines 5 -f n1"),
        ("journalctl -u n1 -n 5", "logs n1 -n 5"),
        ("stop -t 5 n1", "stop --timeout 5s n1"),
        ("compose up -d", "up"),
        ("compose -f c.yaml up -d", "service add --compose c.yaml"),
        ("health --watch 5s", "status --watch 5s"),
        ("pause n1 --for", "pause --help"),
        ("status n1", "status"),
        ("service logs web", "logs web"),
        ("-c x kube get pods -A -o json", "-c x kube kubectl get pods -A -o json"),
        ("drill leader-kill", "drill run leader-kill"),
        ("drill rn x.yaml --seeed 3", "drill run x.yaml --seed 3"),
        ("run --nodse 3 ls --tail", "run --nodes 3 ls --tail"),
        ("help unpause", "resume --help"),
        ("crash n1 --dry-run", "kill --help"),
        ("rmi x", "--help"),
        ("demote n1", "--help"),
        ("kv gte a", "kv get a"),
        ("rstart n1", "restart n1"),
        ("remote n1", "--help"),
        ("kil n1", "--help"),
        ("tsop n1", "--help"),
        ("kv dle a", "kv --help"),
        ("snapshot restor a.db", "snapshot --help"),
        ("down --wip", "down --help"),
    ],
)
def test_error_has_the_command_to_type(run: RunConclave, typed: str, meant: str) -> None:
    result = run(*shlex.split(typed))

    assert result.exit_code == Exit.USAGE
    assert result.stderr.splitlines()[-1] == f"  try: conclave {meant}"
    assert "Did you mean" not in result.stderr


def test_command_that_only_etcdctl_has_leads_there(run: RunConclave) -> None:
    result = run("-c", "x", "lease", "grant", "5")

    assert 'try: eval "$(conclave env -c x)"; etcdctl lease grant 5' in result.stderr


def test_json_error_has_the_command(run: RunConclave) -> None:
    assert error_of(run("ps", "--json"))["hint"] == "conclave status --json"


def test_each_suggested_command_parses(home: Path) -> None:
    (home / "FILE").touch()
    for typed, template in PHRASES.items():
        words = [
            *typed.split(),
            *([value_of(typed.split()[-1])] if typed.endswith(("-f", "-dir")) else []),
        ]
        found = suggest(conclave, words)
        if not template.startswith("etcdctl") and "--help" not in template:
            parse(found.line if found else f"conclave {typed}")


def test_each_suggested_option_parses(home: Path) -> None:
    (home / "FILE").touch()
    for name, table in OPTIONS.items():
        for typed in table.keys() - {"-V"}:
            option = typed.replace("{}", value_of(typed.split()[0]))
            command = name or {"-y": "down", "--c": "kv get", "--e": "kv get"}.get(typed[:3], "ls")
            argument = "" if table[typed] == "{}" else ARGUMENTS.get(command.split()[0], "")

            found = suggest(conclave, f"{command} {argument} {option}".split())

            assert found is not None, f"{command} {option}"
            parse(found.line)


@pytest.mark.parametrize(
    ("typed", "same"),
    [
        ("help", "--help"),
        ("help kv put", "kv put --help"),
        ("kv help", "kv --help"),
        ("help kv put -- a b", "kv put --help"),
    ],
)
def test_help_is_a_command(run: RunConclave, typed: str, same: str) -> None:
    result = run(*typed.split())

    assert (result.exit_code, result.stdout) == (Exit.DONE, run(*same.split()).stdout)
