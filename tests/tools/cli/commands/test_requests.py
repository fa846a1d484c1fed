"""Commands against a management socket: what they request for their arguments."""

from __future__ import annotations

from typing import Any

import click
import msgspec
import pytest

from conclave.cluster.methods.table import METHODS
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.program import conclave
from tests.support.command import RunConclave
from tests.support.management_server import ManagementServer

ANSWER = {"selector": "n1", "resolved": ["n1"], "ms": 3.4, "faults": [], "unchanged": []}
PARAMS = {name: method.params for name, method in METHODS.items()}


@pytest.mark.parametrize(
    ("arguments", "params"),
    [
        (["kill", "leader"], {"nodes": ["leader"], "signal": "SIGKILL"}),
        (["kill", "n1", "n2", "--signal", "term"], {"nodes": ["n1", "n2"]}),
        (["kill", "n1", "--restart-after", "2s"], {"restart_after_ms": 2000}),
        (["pause", "!leader", "--for", "3s"], {"nodes": ["!leader"], "for_ms": 3000}),
        (["pause", "2", "of", "followers"], {"nodes": ["2 of followers"]}),
        (["resume", "n[1-3]"], {"nodes": ["n[1-3]"]}),
        (["start", "down"], {"nodes": ["down"], "wait": True}),
        (["start", "n1", "--no-wait"], {"wait": False}),
        (["stop", "n1", "--timeout", "500ms"], {"timeout_ms": 500}),
        (["restart", "all", "--rolling"], {"nodes": ["all"], "rolling": True}),
        (["partition", "minority"], {"groups": [["minority"]], "one_way": False}),
        (["partition", "n1", "n2/n3", "--for", "5s"], {"groups": [["n1", "n2"], ["n3"]]}),
        (["partition", "n1", "/", "n2"], {"groups": [["n1"], ["n2"]]}),
        (["partition", "2", "of", "all", "--one-way"], {"groups": [["2 of all"]], "one_way": True}),
        (["partition", "ring"], {"groups": [], "shape": "ring"}),
        (["partition", "n1", "--for", "1.5s"], {"for_ms": 1500}),
        (["link", "n1:n2", "n2-n3", "--block"], {"ways": ["n1:n2", "n2-n3"], "blocked": True}),
        (["link", "all", "--delay", "20ms", "--jitter", "5ms"], {"delay_ms": 20, "jitter_ms": 5}),
        (["link", "all", "--loss", "5%", "--dup", "1%"], {"loss": 0.05, "duplicate": 0.01}),
        (["link", "all", "--reorder", "2%", "--corrupt", "0.1%"], {"reorder": 0.02}),
        (["link", "all", "--rate", "1MB/s", "--count", "9"], {"rate_bytes": 10**6, "count": 9}),
        (["link", "all", "--profile", "wan"], {"profile": "wan"}),
        (["link", "all", "--block", "--for", "0s"], {"for_ms": 0}),
        (["slow", "n2", "--cpu", "20%", "--for", "1m"], {"cpu": 0.2, "for_ms": 60_000}),
        (["slow", "n2", "--fsync", "50ms", "--disk-full"], {"fsync_ms": 50, "disk": "full"}),
        (["slow", "n2", "--disk-error"], {"disk": "error"}),
        (["slow", "n2", "--clock", "-5s"], {"clock_ms": -5000}),
        (["slow", "n2", "--clock", "+5s", "--clock-rate", "1.1"], {"clock_ms": 5000}),
        (
            ["failpoint", "n1", "n2", "raft.before-save=panic", "--count", "2"],
            {"nodes": ["n1", "n2"], "point": "raft.before-save", "action": "panic", "count": 2},
        ),
        (["failpoint", "leader", "a=sleep:200ms"], {"action": "sleep", "sleep_ms": 200}),
        (["failpoint", "leader", "a=sleep(1s)"], {"action": "sleep", "sleep_ms": 1000}),
        (["failpoint", "leader", "a=error"], {"point": "a", "action": "error"}),
        (["heal"], {"faults": [], "ways": [], "nodes": []}),
        (["heal", "n1:n2", "n3", "any-follower"], {"ways": ["n1:n2"]}),
        (["heal", "n1-n2", "n3", "any-follower"], {"nodes": ["n3", "any-follower"]}),
        (["heal", "--fault", "3", "--fault", "4"], {"faults": [3, 4]}),
    ],
)
def test_command_requests_what_was_typed(
    run: RunConclave, server: ManagementServer, arguments: list[str], params: dict[str, Any]
) -> None:
    server.verbs[arguments[0]] = lambda _: ANSWER

    result = run(*arguments)

    assert result.exit_code == Exit.DONE, result.stderr
    method, given = server.calls[-1]
    assert method == arguments[0]
    assert given == given | params


@pytest.mark.parametrize("share", ["0%", "100%"])
def test_share_of_the_processor_excludes_its_bounds(run: RunConclave, share: str) -> None:
    refused = run("slow", "n1", "--cpu", share)

    assert refused.exit_code == Exit.USAGE
    assert "above 0% and below 100%" in refused.stderr


@pytest.mark.parametrize(
    "name",
    [
        *("start", "stop", "restart", "kill", "pause", "resume"),
        *("defrag", "add", "promote", "remove", "replace", "link", "slow"),
    ],
)
def test_command_has_the_parameters_and_defaults_of_its_method(name: str) -> None:
    command = conclave.get_command(click.Context(conclave), name)
    assert isinstance(command, Command)
    known = {field.name: field for field in msgspec.structs.fields(PARAMS[name])}

    own = {option.name for option in command.params[: command.own]}
    own -= {"user"}  # it goes to the method `authenticate`
    own -= {"dry_run", "yes"}  # they concern the method `plan`
    given = command.make_context(name, [] if name == "add" else ["n1"]).params

    assert own == known.keys()
    for option in own:
        assert given[option] in (None, ("n1",), known[option].default)
