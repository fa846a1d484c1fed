"""Services beside a real cluster: their lives, their outages, and that nothing is left."""

import os
import resource
import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from time import sleep

import psutil
import pytest

from conclave import BadRequest, Cluster, ClusterError, NoSuchNode, StartFailed, WaitTimeout
from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.tools.api.service_handle import ServiceHandle
from conclave.tools.settings.service_declaration import build_settings
from tests.support.conclave_process import DEADLINE_S
from tests.support.process_end import wait_ended

pytestmark = pytest.mark.e2e

ECHO = [sys.executable, str(Path(__file__).with_name("echo_service.py")), "{port}"]
URL = "http://127.0.0.1:{port}/"


@pytest.fixture(scope="module", autouse=True)
def home(tmp_path_factory):
    """Folders of the tests' own, which take what a killed supervisor leaves."""
    with pytest.MonkeyPatch.context() as patch:
        for name in ("XDG_RUNTIME_DIR", "XDG_DATA_HOME"):
            patch.setenv(name, str(tmp_path_factory.mktemp(name.lower())))
        yield


@pytest.fixture(scope="module")
def cluster(home):
    with Cluster.up(1, ephemeral=True) as cluster:
        yield cluster


def processes_of(pid):
    """The program and all that it has started."""
    program = psutil.Process(pid)
    return [program, *program.children(recursive=True)]


def test_service_is_told_where_the_cluster_is(cluster):
    told = "import os; print(os.environ['ETCDCTL_ENDPOINTS'], os.environ['PORT'], flush=True)"
    command = [sys.executable, "-c", f"{told}; import time; time.sleep(1000)"]

    with cluster.service("told", command) as service:
        log = Path(cluster.client.logs(["told"])["paths"]["told"])
        while not log.read_text():
            sleep(0.02)

    assert log.read_text() == f"{','.join(cluster.endpoints)} {service.port}\n"


def test_service_that_is_only_declared_does_not_start_with_the_cluster():
    with Cluster.up(1, ephemeral=True) as new:
        settings = ServiceSettings(name="late", run=("sleep", "600"))
        new.client.add_service(settings, start=False)
        new.service("other", ["sleep", "600"])

        assert [row["name"] for row in new.status()["services"] if row["pid"]] == ["other"]
        new.client.start(["late"])
        assert all(row["pid"] for row in new.status()["services"])


def test_outage_of_a_killed_service_ends_when_it_answers_again(cluster):
    with cluster.service("echo", ECHO, ready=URL, probe=URL, every=0.02) as service:
        while not service.status()["probes"]:
            sleep(0.02)
        before = processes_of(service.status()["pid"])
        service.kill()
        assert not any(process.is_running() for process in before)
        while not service.outages:
            sleep(0.02)
        service.start()
        while service.outages[-1]["ended_ms"] is None:
            sleep(0.02)

    assert service.status()["restarts"] == 1
    assert service.unavailable_max > 0
    wait_ended([service.status()["pid"]])


@pytest.mark.parametrize(
    ("nodes", "options", "error", "reason"),
    [
        (["echo"], {"signal": "SIGNOTHING"}, BadRequest, "SIGNOTHING"),
        (["echo"], {"signal": "SIGSTOP"}, BadRequest, "SIGSTOP"),
        (["echo", "n9"], {}, NoSuchNode, "no node matches 'n9'"),
        (
            ["echo"],
            {"power_loss": True},
            BadRequest,
            "--power-loss applies only to nodes, but echo is",
        ),
        (["echo", "n1"], {"rolling": True}, BadRequest, "--rolling applies only to nodes"),
        (["echo"], {"gap_ms": 5}, BadRequest, "--gap applies only to nodes"),
    ],
)
def test_refused_kill_leaves_the_service_alone(cluster, nodes, options, error, reason):
    with cluster.service("echo", ECHO, ready=URL) as service:
        before = service.status()["pid"]

        with pytest.raises(error, match=reason):
            cluster.client.kill(nodes, **options)

        assert service.status()["pid"] == before
        assert service.status()["state"] == "running"


def test_one_command_acts_on_services_and_nodes(cluster):
    with cluster.service("echo", ECHO, ready=URL):
        paused = cluster.client.pause(["echo,leader"])
        resumed = cluster.client.resume(["paused", "echo"])

    assert (paused["done"], resumed["done"]) == (["n1", "echo"], ["n1", "echo"])


def test_down_and_paused_match_services_too(cluster):
    with cluster.service("echo", ECHO, ready=URL):
        cluster.client.pause(["echo", "n1"])
        assert cluster.client.resume(["paused"])["done"] == ["n1", "echo"]
        cluster.client.kill(["echo", "n1"])
        assert cluster.client.start(["down"])["done"] == ["n1", "echo"]


def test_second_pause_of_a_service_changes_its_end(cluster):
    with cluster.service("echo", ECHO, ready=URL) as echo:
        echo.pause()

        assert cluster.client.pause(["echo"], for_ms=10)["done"] == ["echo"]

        cluster.client.wait("service echo=running")


def test_heal_resumes_a_paused_service(cluster):
    with cluster.service("echo", ECHO, ready=URL) as echo:
        echo.pause()
        assert [fault["target"] for fault in cluster.faults()] == ["echo"]

        cluster.heal()

        assert echo.status()["state"] == "running"


def test_command_for_nodes_says_that_it_takes_no_service(cluster):
    with (
        cluster.service("echo", ECHO, ready=URL),
        pytest.raises(NoSuchNode, match="echo is a service, but remove requires a node"),
    ):
        cluster.client.remove(["echo"])


def test_exit_codes_of_nodes_mean_nothing_for_a_service(cluster):
    ends = "trap 'exit 70' USR1; while :; do sleep 0.05; done"  # a node means "storage failed"
    settings = ServiceSettings(name="odd", run=("sh", "-c", ends), restart="on-failure")
    cluster.client.add_service(settings)
    odd = ServiceHandle(cluster.client, "odd")
    with odd:
        cluster.client.kill(["odd"], signal="SIGUSR1")
        while not odd.status()["restarts"]:
            sleep(0.02)


def test_failure_shows_only_what_its_own_process_wrote(cluster):
    for text in ("first", "second"):
        with pytest.raises(StartFailed) as refusal:
            cluster.service("brief", f"sh -c 'echo {text}; exit 3'", ready="false")

        assert refusal.value.message.endswith("exit code 3")
        assert refusal.value.data["log"] == [text]
        assert refusal.value.__notes__ == [f"last log lines:\n{text}"]
    assert Path(cluster.client.logs(["brief"])["paths"]["brief"]).read_text() == "first\nsecond\n"


def test_refused_parameter_names_the_known_ones(cluster):
    with cluster.service("echo", ECHO, ready=URL), pytest.raises(BadRequest) as caught:
        cluster.client.call("pause", nodes=["echo"], until=1)

    assert caught.value.data["parameters"] == ["nodes", "for_ms"]


def test_paused_service_does_not_answer(cluster):
    probe = {"probe": URL, "every": 0.05, "timeout": 0.2}
    with cluster.service("echo", ECHO, ready=URL, **probe) as service:
        while not service.status()["probes"]:
            sleep(0.02)
        service.pause()
        cluster.client.wait("service echo=paused")
        while not service.outages:
            sleep(0.02)
        service.resume()

    assert service.outages[0]["error"] == "no response within 200 ms"


@pytest.mark.parametrize(
    ("command", "settings", "expected"),
    [
        (["no-such-program"], {}, "cannot run no-such-program: No such file or directory"),
        (
            "sh -c 'echo why >&2; exit 3'",
            {"ready": "false"},
            "exited before it was ready: exit code 3",
        ),
        ("sh -c 'sleep 1000 &'", {"ready": "false"}, "must run in the foreground"),
        ("sleep 1000", {"ready": URL, "ready_timeout": 0.3}, "not ready within 0.3 s"),
        (ECHO, {"directory": "/no/such/folder"}, "cannot run /no/such/folder"),
    ],
)
def test_service_that_cannot_work_is_refused_and_leaves_nothing(
    cluster, command, settings, expected
):
    supervisor = psutil.Process(cluster.status()["supervisor"]["pid"])
    before = {process.pid for process in supervisor.children(recursive=True)}

    with pytest.raises(ClusterError) as refusal:
        cluster.service("bad", command, **settings)

    assert expected in refusal.value.message
    assert cluster.status()["services"] == []
    assert {process.pid for process in supervisor.children(recursive=True)} <= before


def test_taken_port_is_named(cluster):
    port = int(cluster.endpoints[0].rpartition(":")[2])

    with pytest.raises(ClusterError, match=f"port {port} on 127.0.0.1 is already in use"):
        cluster.service("echo", ECHO, port=port)


def test_program_that_ignores_sigterm_is_killed(cluster):
    program = "import signal, time; signal.signal(signal.SIGTERM, signal.SIG_IGN); time.sleep(1000)"

    with cluster.service("stubborn", [sys.executable, "-c", program]) as service:
        pid = service.status()["pid"]

    wait_ended([pid])


def test_service_may_be_removed_while_it_starts(cluster):
    for _ in range(5):
        with ThreadPoolExecutor() as pool:
            never = {"ready": "false", "ready_timeout": DEADLINE_S}
            adding = pool.submit(cluster.service, "early", "sleep 1000", **never)
            while "early" not in [row["name"] for row in cluster.status()["services"]]:
                assert not adding.done()
            cluster.client.service_rm("early")
            assert isinstance(adding.exception(), StartFailed | NoSuchNode)

    assert cluster.status()["services"] == []


def test_unknown_service_is_named(cluster):
    with pytest.raises(NoSuchNode, match="service 'nothing' not found"):
        cluster.client.service_rm("nothing")


def test_killed_supervisor_takes_its_services_along():
    cluster = Cluster.up(1, ephemeral=True)
    service = cluster.service("echo", ECHO, ready=URL)
    left = processes_of(service.status()["pid"])

    os.kill(cluster.status()["supervisor"]["pid"], signal.SIGKILL)

    wait_ended(left)


def test_service_that_is_never_ready_says_so_in_time(cluster):
    with pytest.raises(WaitTimeout) as late:
        cluster.service("late", "sleep 1000", ready="tcp://127.0.0.1:{port}", ready_timeout=0.1)

    assert "`timeout` under `ready` in a drill file" in late.value.hint


def log_of(cluster, name):
    return Path(cluster.client.logs([name])["paths"][name])


def written(log, count=1):
    """The lines of a log, once there are enough."""
    while len(lines := log.read_text().splitlines()) < count:
        sleep(0.02)
    return lines


def test_text_is_run_by_the_shell_and_values_never_become_code(cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("ORDER", "tea; touch stolen")

    with cluster.service("shell", 'echo "${ORDER}" > bought; sleep 1000', directory=tmp_path):
        bought = written(tmp_path / "bought")

    assert bought == ["tea; touch stolen"]
    assert not (tmp_path / "stolen").exists()


def test_conclave_in_a_command_is_this_installation(cluster):
    with cluster.service(
        "own", "true && conclave --version; sleep 1000", env={"PATH": "/usr/bin:/bin"}
    ):
        assert written(log_of(cluster, "own"))[0].startswith("conclave")


def test_command_that_the_shell_cannot_read_is_refused_at_once(cluster):
    with pytest.raises(BadRequest, match="cannot parse the command"):
        cluster.service("open", "echo 'never closed")


def test_service_restarts_while_it_starts(cluster, tmp_path):
    slow = f"if [ -e again ]; then exec {' '.join(ECHO)}; fi; touch first; sleep 1000"
    with ThreadPoolExecutor() as pool:
        adding = pool.submit(
            cluster.service, "slow", slow, ready=URL, ready_timeout=DEADLINE_S, directory=tmp_path
        )
        while not (tmp_path / "first").exists():
            sleep(0.02)
        (tmp_path / "again").touch()
        cluster.client.restart(["slow"])

        with adding.result() as service:
            assert service.status()["state"] == "running"


def test_start_names_the_program_that_has_taken_the_port(cluster):
    with cluster.service("echo", ECHO, ready=URL) as echo:
        cluster.client.stop(["echo"])
        with socket.create_server(("127.0.0.1", echo.port)), pytest.raises(ClusterError) as refusal:
            echo.start()

        assert f"port {echo.port}" in refusal.value.message
        assert str(os.getpid()) in refusal.value.message


def test_services_start_after_those_they_need_and_stop_before(cluster):
    with (
        cluster.service("db", "sleep 1000"),
        cluster.service("app", "sleep 1000", depends_on=["db"]),
    ):
        cluster.client.stop(["db", "app"])
        cluster.client.start(["app"])
        kinds = ("service.ready", "service.exited")
        seen = [each for each in cluster.events() if each["type"] in kinds][-4:]

        assert [each["node"] for each in seen] == ["app", "db", "db", "app"]


def test_unknown_need_is_refused(cluster):
    with pytest.raises(BadRequest, match="depends on db, which does not exist"):
        cluster.service("app", "sleep 1000", depends_on=["db"])


def test_environment_of_a_service_is_ordinary(cluster):
    shown = "import os, resource; print(oct(os.umask(0)), resource.getrlimit(7)[0]); input()"
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]

    with cluster.service("usual", [sys.executable, "-c", shown]) as usual:  # input() must not end
        assert written(log_of(cluster, "usual")) == [f"0o22 {limit}"]
        assert usual.status()["state"] == "running"


def test_processes_that_others_leave_behind_are_removed(cluster):
    leave = "(true & exec sleep 0.01) &"
    with cluster.service("lax", f"while :; do {leave} sleep 0.02; done", ready=f"{leave} true"):
        supervisor = psutil.Process(cluster.status()["supervisor"]["pid"])
        sleep(1)  # time for some to be left
        zombies = list(filter(is_zombie, supervisor.children(recursive=True)))
        while any(map(is_zombie, zombies)):
            sleep(0.05)


def is_zombie(process):
    """Whether a process has ended, and is not removed yet."""
    with suppress(psutil.NoSuchProcess):
        return process.is_running() and process.status() == psutil.STATUS_ZOMBIE
    return False


def test_usage_includes_the_children_of_a_service(cluster):
    busy = f"{sys.executable} -c 'while True: pass' & wait"
    with cluster.service("busy", busy) as service:
        while (service.status()["cpu_percent"] or 0) < 1:
            sleep(0.2)


def test_program_that_ends_with_0_after_sigterm_is_restarted(cluster):
    ends = "trap 'exit 0' TERM; while :; do sleep 0.05; done"
    cluster.client.add_service(build_settings("polite", ends, restart="on-failure"))
    with ServiceHandle(cluster.client, "polite") as polite:
        cluster.client.kill(["polite"], signal="SIGTERM")
        while not polite.status()["restarts"]:
            sleep(0.02)


def test_program_below_a_shell_has_time_to_shut_down(cluster, tmp_path):
    (tmp_path / "slow.sh").write_text(
        "trap 'sleep 0.3; touch ended; exit' TERM; touch began; while :; do sleep 0.05; done"
    )
    patient = {"ready": "test -e began", "ready_timeout": DEADLINE_S}

    with cluster.service("slow", "sh slow.sh; true", directory=tmp_path, **patient):
        cluster.client.stop(["slow"])

    assert (tmp_path / "ended").exists()
