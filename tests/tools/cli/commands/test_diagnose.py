"""diagnose, and the causes in health and history: requests, output and exit codes."""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from conclave.cluster.host.event import rfc3339
from conclave.cluster.host.places import data_root
from conclave.cluster.measurement.records.incident_file import Record, append_record
from conclave.cluster.model.diagnosis import Cause
from conclave.cluster.settings.config import ClusterConfig, Identity, save
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.recorded import paths_of
from conclave.tools.terminal.view.event_view import history_lines
from tests.support.command import RunConclave, document_of
from tests.support.diagnosis_document import IDLE_DISK, cause, diagnosis, hostile_cause, incident
from tests.support.management_server import ManagementServer
from tests.support.status_document import health_document
from tests.support.terminal import Terminal

DISK = [
    "n2: its disk is slow",
    "  syncs take 183 ms (n1 and n3: 2 ms).",
    "  next: move n2 to a faster disk",
]


def test_no_cause_is_one_line_and_exit_code_0(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["diagnose"] = lambda _: diagnosis()

    result = run("diagnose")

    assert (result.exit_code, result.stderr) == (Exit.DONE, "")
    assert result.stdout == "no cause found in 10s of observation\n"
    assert server.calls[-1][1]["for_ms"] == 10_000


def test_first_line_says_what_was_not_seen(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["diagnose"] = lambda _: diagnosis(gaps=[IDLE_DISK])

    result = run("diagnose")

    assert result.exit_code == Exit.DONE
    assert result.stdout.splitlines() == [
        "no cause found in 10s of observation, but not seen: the disk of n2",
        "not seen: the disk of n2: nothing was synced",
        "  next: write a key",
    ]


def test_causes_are_printed_with_exit_code_5(run: RunConclave, server: ManagementServer) -> None:
    document = diagnosis(causes=[cause(), cause()], not_seen=["the network of n3"])
    server.verbs["diagnose"] = lambda _: document

    text, quiet, whole = run("diagnose"), run("diagnose", "-q"), run("diagnose", "--json")

    assert {each.exit_code for each in (text, quiet, whole)} == {Exit.PARTLY_DONE}
    assert text.stdout.splitlines() == [*DISK, "", *DISK, "", "not seen: the network of n3"]
    assert (quiet.stdout, document_of(whole)) == ("", document)


def test_terminal_is_told_how_long_it_takes(server: ManagementServer) -> None:
    server.verbs["diagnose"] = lambda _: diagnosis()
    terminal = Terminal("diagnose", "--for", "3s")

    seen = terminal.read_until("no cause found")

    assert terminal.close() == Exit.DONE
    assert "observing for 3s" in seen


def test_foreign_text_stays_text(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["diagnose"] = lambda _: diagnosis(causes=[hostile_cause()])

    printed = run("diagnose").stdout

    assert len(printed.splitlines()) == len(DISK)
    assert not set("\x1b\u202e") & set(printed)


def test_since_prints_a_block_per_incident(run: RunConclave, server: ManagementServer) -> None:
    incidents = [incident(), incident(ended=None, state="healthy", causes=[], summary="transfer")]
    server.verbs["diagnose"] = lambda _: diagnosis(causes=[cause()], incidents=incidents)

    result = run("diagnose", "--since", "1h")

    assert (result.exit_code, server.calls[-1][1]["since_ms"]) == (Exit.PARTLY_DONE, 3_600_000)
    assert re.sub(r"2026-\S+ \S+:03", "TIME", result.stdout).splitlines() == [
        "TIME  4s  degraded  n1 was elected in term 3",
        *(f"  {line}" for line in DISK),
        "",
        "TIME  no end recorded  healthy  transfer",
    ]


def test_stopped_cluster_is_explained_from_its_files(run: RunConclave) -> None:
    config, directory = ClusterConfig(name="default"), data_root() / "default"
    directory.mkdir(parents=True)
    save(directory / "cluster.json", config, Identity.draw(config.names))
    began, ended = (rfc3339(datetime.now(UTC) - timedelta(minutes=ago)) for ago in (30, 29))
    past = incident(began=began, ended=ended)
    record = Record(incident=past, leaderships={ended: past["causes"][0]})
    append_record(paths_of("default").incidents, record)
    elected = {"seq": 1, "ts": ended, "t_ms": 1.0, "type": "leader.elected", "node": "n1"}
    paths_of("default").events.write_text(json.dumps({**elected, "term": 3}) + "\n")

    hour, minute = run("diagnose", "--since", "1h"), run("diagnose", "--since", "1m")

    assert (hour.exit_code, minute.exit_code) == (Exit.PARTLY_DONE, Exit.DONE)
    assert DISK[0] in hour.stdout
    assert minute.stdout.startswith("no incident recorded in the last 1m")
    assert run("history").stdout.splitlines()[-1] == f"cause of term 3: {DISK[0]}"
    assert run("diagnose").exit_code == Exit.NOT_RUNNING


@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        ("--for 999ms", Exit.USAGE, "from 1s to 5m"),
        ("--for 301s", Exit.USAGE, "from 1s to 5m"),
        ("--since 0s", Exit.USAGE, "must be positive"),
        ("--for 1s --since 1h", Exit.USAGE, "cannot be used together"),
        ("--since 1h --endpoints etcd.invalid:2379", Exit.USAGE, "conclave connect NAME"),
        ("--report missing/page.html", Exit.USAGE, "cannot write missing/page.html"),
        ("--report kept", Exit.USAGE, "is a directory"),
        ("--report notes.html", Exit.CONFLICT, "is not a report of a diagnosis"),
    ],
)
def test_bad_input_fails_before_the_observation(
    run: RunConclave, server: ManagementServer, home: Path, arguments: str, code: int, said: str
) -> None:
    (home / "notes.html").write_text("mine")

    result = run("diagnose", *arguments.split())

    assert (result.exit_code, server.calls) == (code, [])
    assert said in result.stderr
    assert (home / "notes.html").read_text() == "mine"


def test_report_is_written_and_named(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["diagnose"] = lambda _: diagnosis(causes=[cause()])

    result = run("diagnose", "--report", "page.html")

    assert (result.stdout.splitlines(), result.stderr) == (DISK, "report: page.html\n")
    assert DISK[0] in Path("page.html").read_text()


@pytest.mark.parametrize(
    ("code", "causes", "added"),
    [
        ("late", [cause()], [f"  cause: {DISK[0]}"]),
        ("late", [cause(cause="undecided")], []),
        ("down", [cause(cause="down")], []),
    ],
)
def test_health_names_the_cause_and_the_next_step(
    run: RunConclave, server: ManagementServer, code: str, causes: list[Cause], added: list[str]
) -> None:
    reasons = [{"member": "n2", "code": code, "text": "n2 is unwell", "hint": "look"}]
    health = {**health_document(), "state": "degraded", "reasons": reasons, "causes": causes}
    server.verbs["health"] = lambda _: health

    assert run("health").stdout.splitlines()[1:] == ["  n2 is unwell", *added, "  try: look"]


def test_history_does_not_repeat_that_a_leader_was_killed() -> None:
    times = {"since": "", "until": None, "duration_ms": None, "gap_ms": None}
    reign = {"leader": "n1", "term": 3, "reason": "n2 killed", "cause": None, **times}

    assert history_lines([{**reign, "cause": cause(cause="down")}]) == history_lines([reign])
