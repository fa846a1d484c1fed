"""The quick commands read a line as click does, and load few modules."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from pathlib import Path

import click
import pytest

from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.program import conclave
from conclave.tools.cli.quick.line import quick_command
from tests.support.api_member import ApiMember, ServedMember
from tests.support.management_server import ManagementServer
from tests.support.status_document import status_document

STANDARD = """
    __future__ array atexit base64 binascii bisect collections contextlib copyreg encodings enum
    errno fcntl fnmatch functools gc importlib ipaddress itertools json keyword math ntpath operator
    pathlib pwd re reprlib runpy select selectors shlex signal socket struct types typing
    unicodedata urllib warnings zlib glob grp contextvars
"""
OWN = """
    atomic_file duration start wording tools.cli.catalogue tools.cli.own_tap tools.cli.kv_output
    tools.cli.framework.(chosen_cluster|etcd_failures|exit|session|settings) tools.cli.quick.*
    tools.cli.__main__ tools.terminal.(prepare|signals|streams)
    tools.terminal.view.(colour|table|titled_table)
    tools.terminal.view.(fault|health|kv|leader|reach|service|status)_view
    cluster.client.(client|methods|patience|unix_http) cluster.directories.known_clusters
    cluster.host.(accounts|ownership|places)
    cluster.model.(capabilities|errors|hints|hints|names|node_choice|quorum|request_id)
    node.machine.interval transport.(http1_blocking|readable|text_file)
    cluster.model.summary cluster.summary cluster.summary.health
"""
"""The modules that a quick command may load. Measure with `make bench` before you add one."""
LIST_MODULES = """
import os, sys
before, exit = set(sys.modules), os._exit
def show(code):
    new = [name for name in sys.modules if name not in before]
    packages = [name for name in new if hasattr(sys.modules[name], "__path__")]
    print(code, *(n for n in new if n not in packages or "conclave" not in n), flush=True)
    exit(0)
os._exit = sys.exit = show
from conclave.tools.cli.__main__ import main
main()
"""


def loaded_by(line: str) -> list[str]:
    command = [sys.executable, "-c", LIST_MODULES, *line.split()]
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60)
    code, *modules = done.stdout.splitlines()[-1].split()
    assert code == "0", done.stderr
    return modules


def is_allowed(module: str) -> bool:
    if module.startswith("conclave."):
        return any(re.fullmatch(f"conclave.{each}", module) for each in OWN.split())
    return module.startswith("_") or module.partition(".")[0] in STANDARD.split()


@pytest.mark.parametrize("line", ["status", "health", "leader", "kv get a", "--json kv put a b"])
def test_quick_command_loads_only_the_listed_modules(home: Path, line: str) -> None:
    status = status_document()
    leader = {"name": "n1", "term": 2, "endpoint": None, "since": "now", "duration_ms": 1.0}
    with ServedMember(ApiMember()) as member, ManagementServer(home / "default", status) as server:
        status["endpoints"] = [member.address]
        server.verbs |= {"health": lambda _: status["health"], "leader": lambda _: leader}

        assert [module for module in loaded_by(line) if not is_allowed(module)] == []


def test_help_loads_no_command_and_no_package_but_click(home: Path) -> None:
    modules = loaded_by("--help")

    packages = {module.partition(".")[0] for module in modules} - sys.stdlib_module_names
    assert {name for name in packages if not name.startswith("_")} == {"click", "conclave"}
    assert [module for module in modules if ".cli.commands." in module] == []


def read_by_click(words: list[str]) -> click.Context:
    ctx = conclave.context_of(list(words), Session())
    words = click.Command.make_parser(conclave, ctx).parse_args(list(words))[1]
    while isinstance(ctx.command, click.Group):
        name, command, words = ctx.command.resolve_command(ctx, words)
        assert command is not None
        ctx = command.make_context(name, list(words), ctx)
    return ctx


@pytest.mark.parametrize(
    "line",
    [
        "status",
        "--json -c a status -o wide --cluster=b --color never",
        "-q health",
        "leader --json",
        "kv get a",
        "kv get a b --rev 3 --limit=2 --order DESCEND --sort-by MODIFY --consistency s --hex",
        "kv get --prefix '' --keys-only --count-only --from-key --stream --print-value-only",
        "kv get a --min-mod-rev 1 --max-mod-rev 2 --min-create-rev 3 --max-create-rev 4",
        "kv put a",
        "kv put a - --lease 1f --prev-kv --ignore-lease -w json --timeout 1s --endpoints h:1",
    ],
)
def test_line_is_read_as_click_reads_it(
    home: Path, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    monkeypatch.setenv("CONCLAVE_CLUSTER", "usual")

    quick, ctx = quick_command(shlex.split(line)), read_by_click(shlex.split(line))

    assert quick is not None
    assert (quick.options, vars(quick.session)) == (ctx.params, vars(ctx.obj))


@pytest.mark.parametrize(
    "line",
    [
        *("", "up", "kv", "status -h", "status -w", "status x", "status -o long", "health -v"),
        *("kv get", "kv --json get a", "kv put a -1", "kv get a --rev -1", "kv get a --user me"),
        *("kv get a --prefix=1", "kv get a --timeout 5", "kv put -- a b", "status -c"),
    ],
)
def test_unusual_line_is_left_to_click(home: Path, line: str) -> None:
    assert quick_command(line.split()) is None


@pytest.mark.parametrize("variable", ["CONCLAVE_JSON", "CONCLAVE_KV_GET_REV", "_CONCLAVE_COMPLETE"])
def test_variable_is_left_to_click(
    home: Path, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    monkeypatch.setenv(variable, "1")

    assert quick_command(["kv", "get", "a"]) is None


@pytest.mark.parametrize(
    ("settings", "cluster"),
    [
        ('cluster = "demo"\n[up]\nnodes = 5', "demo"),
        *((text, None) for text in ('[status]\noutput = "wide"', "json = true", "typo = 1", "[")),
    ],
)
def test_settings_of_the_command_and_mistakes_are_left_to_click(
    home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, settings: str, cluster: str | None
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "conclave.toml").write_text(settings)

    quick = quick_command(["status"])

    assert (quick and quick.session.cluster) == cluster
