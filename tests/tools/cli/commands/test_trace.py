"""`conclave trace` with the files of a stopped cluster. `tests/e2e/services` records some."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from conclave.cluster.host.trace_file import append_records, trace_path
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.model.trace import Record
from conclave.cluster.services.stored import STORED, StoredService, write_services
from conclave.cluster.settings.config import ClusterConfig, Identity, save
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.service_settings import configured, difference
from tests.support.command import RunConclave
from tests.support.management_server import ManagementServer, raising
from tests.tools.terminal.view.test_trace_marks import event
from tests.tools.terminal.view.test_trace_view import record, renewal


def write_trace(directory: Path, *records: Record) -> None:
    path = trace_path(directory, records[0].service)
    path.parent.mkdir(parents=True, exist_ok=True)
    append_records(path, records)


@pytest.fixture
def stopped(home: Path) -> Path:
    """A stopped cluster. The service `app` had two replicas, and was removed."""
    directory = home / "data" / "conclave" / "default"
    directory.mkdir(parents=True)
    config = ClusterConfig(name="default")
    save(directory / "cluster.json", config, Identity.draw(config.names))
    services = [
        ServiceSettings(name="plain", run=("true",)),
        ServiceSettings(name="shop", container="shop-1"),
        ServiceSettings(name="quiet", run=("true",), trace=True),
        ServiceSettings(name="both", group=("plain", "quiet")),
    ]
    write_services(directory / STORED, [StoredService(each, 0) for each in services])
    write_trace(directory, *(renewal(at, service="app-1") for at in (1, 2, 3)))
    write_trace(directory, record(5, "put", service="app-2", key="/é", response="rev 2"))
    pause = event(4, "fault.set", "app-1", target="app-1", text="pause") | {"kind": "pause"}
    (directory / "events.jsonl").write_text(json.dumps(pause | {"seq": 1, "t_ms": 0}) + "\n")
    return directory


@pytest.mark.parametrize("names", [(), ("app",), ("app-1,app-2",)], ids=str)
@pytest.mark.usefixtures("stopped")
def test_replicas_and_faults_are_merged_by_time(run: RunConclave, names: tuple[str, ...]) -> None:
    lines = run("trace", *names).stdout.splitlines()

    assert [line.partition("  ")[2] for line in lines] == [
        "app-1  n1  keep-alive  lease 694d → ttl 10s (3 times, the last 2.00 s later)",
        "── fault: pause app-1",
        "app-2  n1  put         /é  → rev 2  1.0 ms",
    ]


@pytest.mark.usefixtures("stopped")
def test_json_has_each_record_with_all_fields(run: RunConclave) -> None:
    found = [json.loads(line) for line in run("trace", "--json").stdout.splitlines()]

    assert [each["verb"] for each in found] == ["keep-alive"] * 3 + ["put"]
    assert found[0].keys() == {"schema", "ts", *Record.__struct_fields__}
    assert found[0]["ts"] == "1970-01-01T00:00:01.000Z"


def test_lines_and_since_choose_the_last_requests(run: RunConclave, stopped: Path) -> None:
    write_trace(stopped, record(time.time(), "range", service="app-2"))

    assert [" range " in line for line in run("trace", "-n", "2").stdout.splitlines()] == [0, 1]
    assert len(run("trace", "--since", "1h", "--json").stdout.splitlines()) == 1
    assert run("trace", "-n", "0").stdout == ""


@pytest.mark.parametrize(
    ("name", "code", "hint"),
    [
        (
            "plain",
            Exit.CONFLICT,
            "find the command that added plain, then conclave service rm",
        ),
        ("shop", Exit.CONFLICT, "conclave env --for container --trace shop"),
        ("../nothing", Exit.NOT_RUNNING, "conclave trace app-1 app-2"),
    ],
)
@pytest.mark.usefixtures("stopped")
def test_service_without_a_trace_gets_the_next_command(
    run: RunConclave, name: str, code: Exit, hint: str
) -> None:
    result = run("trace", name)

    assert (result.exit_code, result.stdout) == (code, "")
    assert hint in result.stderr


@pytest.mark.usefixtures("stopped")
def test_group_names_its_untraced_replica_and_explains_an_empty_trace(run: RunConclave) -> None:
    result = run("trace", "both")

    assert (result.exit_code, result.stdout) == (Exit.DONE, "")
    assert "plain is not traced" in result.stderr
    assert "the trace of quiet has no requests" in result.stderr
    assert "ETCDCTL_ENDPOINTS" in result.stderr


def test_older_supervisor_is_explained(run: RunConclave, server: ManagementServer) -> None:
    server.verbs["traces"] = raising(BadRequest("unknown command", data={"verbs": ["logs"]}))

    assert "if conclave was upgraded" in run("trace").stderr


def test_trace_in_the_settings_file_differs_from_a_service_without_one() -> None:
    traced = configured("app", {"run": "true", "trace": True})

    assert traced.trace
    assert (
        difference(traced, configured("app", {"run": "true"})) == "still uses its previous settings"
    )


def test_group_cannot_be_traced() -> None:
    with pytest.raises(Failure, match="is a service group and sends no requests"):
        configured("both", {"group": ["a", "b"], "trace": True})
