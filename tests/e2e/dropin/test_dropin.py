"""`conclave-etcd` in place of `etcd`: a single member."""

from __future__ import annotations

import http.client
import json
import resource
import shutil
import signal
import socket
import ssl
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from urllib.error import HTTPError

import pytest

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.tools.etcd.program import run
from conclave.tools.image import etcdctl as image_etcdctl
from tests.support.certificates import ServerCertificates
from tests.support.dropin import (
    CONCLAVE,
    DEADLINE_S,
    ETCD,
    INTERRUPTED,
    TERMINATED,
    Fixture,
    Seat,
    get,
    put,
)
from tests.support.etcd_cluster import free_ports
from tests.support.etcdctl import Etcdctl
from tests.support.polling import until

INSECURE = "serving client traffic insecurely; this is strongly discouraged!"


@pytest.fixture
def fixture(clusters: None, tmp_path: Path) -> Iterator[Fixture]:
    fixture = Fixture(tmp_path)
    yield fixture
    fixture.close()


@pytest.fixture(params=[CONCLAVE, ETCD], ids=["conclave", "etcd"])
def either(clusters: None, request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Fixture]:
    fixture = Fixture(tmp_path, request.param)
    yield fixture
    fixture.close()


@pytest.fixture
def seat() -> Seat:
    return Seat("m1")


class Standing:
    """A running member with two client URLs, an HTTP URL, a metrics URL and an init daemon."""

    def __init__(self, directory: Path) -> None:
        self.fixture, self.seat = Fixture(directory), Seat("m1")
        urls = (f"http://127.0.0.1:{port}" for port in free_ports(3))
        self.second_url, self.http_url, self.metrics_url = urls
        self.daemon = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.daemon.bind(str(directory / "notify"))
        self.daemon.settimeout(DEADLINE_S)
        self.started = self.fixture.start(
            *[flag for flag in self.seat.flags() if "listen-client-urls" not in flag],
            f"--listen-client-urls={self.seat.client_url},{self.second_url}",
            f"--listen-client-http-urls={self.http_url}",
            f"--listen-metrics-urls={self.metrics_url}",
            NOTIFY_SOCKET=str(directory / "notify"),
        ).ready()

    def close(self) -> None:
        self.fixture.close()
        self.daemon.close()


@pytest.fixture(scope="module")
def standing(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Standing]:
    with closing(Standing(tmp_path_factory.mktemp("standing"))) as standing:
        yield standing


# Life and death, as with the real etcd.


@pytest.mark.parametrize(
    ("number", "status"), [(signal.SIGTERM, TERMINATED), (signal.SIGINT, INTERRUPTED)]
)
def test_member_serves_once_it_is_ready_and_ends_by_the_signal(
    either: Fixture, seat: Seat, number: int, status: int
) -> None:
    started = either.start(*seat.flags()).ready()
    with seat.client() as client:
        put(client, "a", "1")
        found = get(client, "a")
    started.process.send_signal(number)

    assert found == "1"
    assert started.line(INSECURE)["address"] == seat.endpoint
    assert started.ended() == status
    assert started.line("received signal; shutting down")["signal"]
    assert started.line("closed etcd server")


def test_member_ignores_the_signals_of_users(either: Fixture, seat: Seat) -> None:
    started = either.start(*seat.flags()).ready()
    started.process.send_signal(signal.SIGUSR1)
    started.process.send_signal(signal.SIGUSR2)
    with seat.client() as client:
        put(client, "a", "1")
    started.process.terminate()

    assert started.ended() == TERMINATED


@pytest.mark.e2e
def test_ids_are_those_that_etcd_computes(tmp_path: Path) -> None:
    """With equal flags, both programs have the same IDs."""
    seats, ids = Seat("m1"), []
    flags = [*seats.flags(), "--initial-cluster-token=a-token"]
    for program in (CONCLAVE, ETCD):
        directory = tmp_path / program[-1].rpartition("/")[2]
        directory.mkdir()
        fixture = Fixture(directory, program)
        try:
            fixture.start(*flags).ready()
            document = json.loads(seats.etcdctl.done("member", "list", "-w", "json"))
            [member] = document["members"]
            ids.append((document["header"]["cluster_id"], member))
        finally:
            fixture.close()

    assert ids[0] == ids[1]


def test_version_and_help_have_etcds_form(either: Fixture) -> None:
    version, help_text = either.run("--version"), either.run("--help")

    names = [line.partition(":")[0] for line in version.stdout.splitlines()]
    assert names == ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]
    assert (version.returncode, version.stderr, help_text.returncode) == (0, "", 0)
    assert "  --listen-client-urls 'http://localhost:2379'\n" in help_text.stdout


def test_version_is_the_one_that_is_served(
    standing: Standing, capsys: pytest.CaptureFixture[str]
) -> None:
    answer = urllib.request.urlopen(f"{standing.http_url}/version", timeout=DEADLINE_S)
    served = json.load(answer)["etcdserver"]

    assert run(["--version"], {}) == 0
    assert capsys.readouterr().out.startswith(f"etcd Version: {served}\n")


def test_member_that_cannot_write_has_the_exit_code_of_a_node(fixture: Fixture, seat: Seat) -> None:
    started = fixture.start(*seat.flags()).ready()
    nothing_grows = (0, resource.RLIM_INFINITY)
    resource.prlimit(started.pid, resource.RLIMIT_FSIZE, nothing_grows)

    ran = seat.etcdctl.run(["put", "a", "1"])

    assert (ran.code, started.ended()) == (1, 70)


# What cannot be done, as with the real etcd.


def test_taken_client_port_ends_it_with_1(either: Fixture, seat: Seat) -> None:
    with socket.create_server(("127.0.0.1", int(seat.endpoint.rpartition(":")[2]))):
        started = either.start(*seat.flags())

        assert started.ended() == 1
    assert f"listen tcp {seat.endpoint}: bind: address already in use" in {
        line.get("error") for line in started.lines()
    }


def test_taken_peer_port_ends_it_with_1_and_is_not_remembered(either: Fixture, seat: Seat) -> None:
    """A stored peer URL takes precedence over the flags of the next start."""
    with socket.create_server(("127.0.0.1", int(seat.peer_url.rpartition(":")[2]))):
        code = either.start(*seat.flags()).ended()
    left = [*either.directory.glob("*.etcd")]
    seat.peer_url = f"http://127.0.0.1:{free_ports(1)[0]}"
    either.start(*seat.flags()).ready()

    assert (code, left) == (1, [])
    assert seat.known("m1")["m1"]["peerURLs"] == [seat.peer_url]


REFUSED = {
    "no advertised URLs": (["--listen-client-urls=http://127.0.0.1:1"], 1),
    "a name to bind": (
        ["--listen-client-urls=http://a.example:1", "--advertise-client-urls=http://a.example:1"],
        1,
    ),
    "no port": (["--listen-client-urls=http://127.0.0.1"], 2),
    "heartbeats": (["--heartbeat-interval=100", "--election-timeout=400"], 1),
    "no value": (["--name"], 2),
    "a mistyped flag": (["--quota-backend-byte=1"], 2),
    "a word": (["start"], 1),
    "discovery": (["--discovery-srv=example.org"], 1),
    "no configuration file": (["--config-file=/nowhere/a.yml"], 1),
    "no log directory": (["--log-outputs=/nowhere/a.log"], 1),
}


@pytest.mark.parametrize("flags", REFUSED)
@pytest.mark.e2e
def test_refused_flags_have_etcds_exit_code(
    tmp_path: Path, capfd: pytest.CaptureFixture[str], flags: str
) -> None:
    """conclave-etcd refuses them in this process, because a start of Python takes much longer."""
    words, code = REFUSED[flags]

    ours, theirs = run(words, {}), Fixture(tmp_path, ETCD).run(*words)

    assert (ours, theirs.returncode) == (code, code)
    for said in (capfd.readouterr().err, theirs.stderr):
        assert "/nowhere/" not in words[0] or ": no such file or directory" in said


@pytest.mark.e2e
def test_wrong_value_in_a_configuration_file_has_etcds_exit_code(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "etcd.yml"
    path.write_text("snapshot-count: many\n")

    ours = run([f"--config-file={path}"], {})
    theirs = Fixture(tmp_path, ETCD).run(f"--config-file={path}")

    assert (ours, theirs.returncode) == (1, 1)
    assert f"{path}: invalid value" in capfd.readouterr().err


def test_data_directory_that_cannot_be_made_is_named(either: Fixture, seat: Seat) -> None:
    ran = either.run(*seat.flags(), "--data-dir=/proc/nowhere/a")

    assert ran.returncode == 1
    assert "/proc/nowhere: no such file or directory" in ran.stderr


# What fixtures rely on.


def test_data_is_in_a_directory_by_name_and_stays(fixture: Fixture, seat: Seat) -> None:
    fixture.start(*seat.flags()).ready().kill()
    again = fixture.start(*seat.flags()).ready()
    with seat.client() as client:
        put(client, "a", "1")
    again.kill()

    third = fixture.start(*seat.flags(), "--initial-cluster-token=other").ready()
    with seat.client() as client:
        found = get(client, "a")

    assert found == "1"
    assert (fixture.directory / "m1.etcd/member").is_dir()
    first_ids, later_ids = (each.line("starting local member") for each in (again, third))
    assert first_ids["cluster-id"] == later_ids["cluster-id"]


@pytest.mark.e2e
def test_data_of_etcd_is_refused_and_left_alone(tmp_path: Path, seat: Seat) -> None:
    etcd, fixture = Fixture(tmp_path, ETCD), Fixture(tmp_path)
    try:
        etcd.start(*seat.flags()).ready().terminate()
        before = sorted(tmp_path.rglob("*"))

        ran = fixture.run(*seat.flags())

        [said] = [json.loads(line) for line in ran.stderr.splitlines() if '"fatal"' in line]
        assert ran.returncode == 1
        assert "was created by etcd" in said["error"]
        assert "conclave-etcd convert" in said["hint"]
        assert sorted(tmp_path.rglob("*")) == before
    finally:
        etcd.close()
        fixture.close()


def test_data_in_use_is_refused(standing: Standing) -> None:
    ran = standing.fixture.run(*Seat("m2").flags(), "--data-dir=m1.etcd")

    assert ran.returncode == 1
    assert "is in use by process" in ran.stderr


def test_lost_database_is_not_begun_anew(fixture: Fixture, seat: Seat) -> None:
    fixture.start(*seat.flags()).ready().terminate()
    member = fixture.directory / "m1.etcd/member"
    (member / "db").rename(fixture.directory / "away")
    (member / "db.mark").unlink()

    ran = fixture.run(*seat.flags())

    assert ran.returncode == 1
    assert "there is no data in" in ran.stderr


def test_several_client_urls_are_all_served(standing: Standing) -> None:
    health = urllib.request.urlopen(f"{standing.http_url}/health", timeout=DEADLINE_S)

    assert json.load(health)["health"] == "true"
    assert Etcdctl([standing.seat.client_url, standing.second_url]).done("endpoint", "health")


def test_http_urls_divide_the_traffic(standing: Standing) -> None:
    with pytest.raises(ConnectionError):
        urllib.request.urlopen(f"{standing.second_url}/metrics", timeout=DEADLINE_S)
    with pytest.raises(ClientError), EtcdClient([standing.http_url], timeout_s=1.0) as grpc:
        get(grpc, "a")


def test_health_check_of_the_image_accepts_either_traffic(standing: Standing) -> None:
    urls = f"--endpoints={standing.second_url},{standing.http_url}"

    assert image_etcdctl.main([urls, "endpoint", "health"]) == 0


def test_foreign_page_is_refused_at_client_and_metrics_urls(standing: Standing) -> None:
    for url in (standing.http_url, standing.metrics_url):
        request = urllib.request.Request(f"{url}/metrics", headers={"Origin": "https://a.example"})
        with pytest.raises(HTTPError, match="403") as refused:
            urllib.request.urlopen(request, timeout=DEADLINE_S)
        refused.value.close()


def secured(seat: Seat) -> list[str]:
    return [flag.replace(seat.client_url, f"https://{seat.endpoint}") for flag in seat.flags()]


def test_certificate_is_shown_and_one_is_asked_for(
    either: Fixture, seat: Seat, tmp_path: Path
) -> None:
    certificates = ServerCertificates(tmp_path / "certificates")
    started = either.start(
        *secured(seat),
        f"--cert-file={certificates.cert}",
        f"--key-file={certificates.key}",
        f"--trusted-ca-file={certificates.ca}",
        "--client-cert-auth",
    )
    started.line("serving client traffic securely")
    ctl = Etcdctl([f"https://{seat.endpoint}"])
    trust = f"--cacert={certificates.ca}"

    shown = ctl.run(
        [
            trust,
            f"--cert={certificates.client_cert}",
            f"--key={certificates.client_key}",
            "get",
            "a",
        ]
    )
    hidden = ctl.run([trust, "--command-timeout=1s", "get", "a"])

    assert (shown.code, hidden.code) == (0, 1)


def test_client_has_to_have_a_common_name_of_the_file(fixture: Fixture, seat: Seat) -> None:
    certificates = ServerCertificates(fixture.directory / "certificates", name="alice")
    security = {
        "cert-file": str(certificates.cert),
        "key-file": str(certificates.key),
        "trusted-ca-file": str(certificates.ca),
        "allowed-cn": ["alice"],
    }
    settings = dict(flag.removeprefix("--").split("=", 1) for flag in secured(seat))
    path = fixture.directory / "etcd.yml"
    path.write_text(json.dumps({**settings, "client-transport-security": security}))
    fixture.start(f"--config-file={path}").ready()

    def code_of(cert: Path, key: Path) -> int:
        files = [f"--cacert={certificates.ca}", f"--cert={cert}", f"--key={key}"]
        ctl = Etcdctl([f"https://{seat.endpoint}"])
        return ctl.run([*files, "--command-timeout=2s", "get", "a"]).code

    assert code_of(certificates.client_cert, certificates.client_key) == 0
    assert code_of(*certificates.client("other", "bob")) == 1


def test_client_urls_with_and_without_tls_are_both_served(either: Fixture, seat: Seat) -> None:
    (port,) = free_ports(1)
    plain = f"http://127.0.0.1:{port}"
    flags = [
        f"{flag},{plain}" if flag.startswith("--listen-client-urls") else flag
        for flag in secured(seat)
    ]
    started = either.start(*flags, "--auto-tls")
    started.line("serving client traffic securely")
    skipping = ["--insecure-transport=false", "--insecure-skip-tls-verify"]

    put_secretly = Etcdctl([f"https://{seat.endpoint}"]).run([*skipping, "put", "a", "1"])
    found = Etcdctl([plain]).done("get", "a", "--print-value-only")
    put_openly = seat.etcdctl.run(["--command-timeout=1s", "put", "a", "2"])

    assert (put_secretly.code, found.strip(), put_openly.code) == (0, "1", 1)


def test_certificate_of_its_own_is_made_once(either: Fixture, seat: Seat) -> None:
    host, _, port = seat.endpoint.partition(":")
    ctl, shown = Etcdctl([f"https://{seat.endpoint}"]), set()
    for _ in range(2):
        started = either.start(*secured(seat), "--auto-tls")
        started.line("serving client traffic securely")
        shown.add(ssl.get_server_certificate((host, int(port)), timeout=DEADLINE_S))
        found = ctl.run(["--insecure-transport=false", "--insecure-skip-tls-verify", "get", "a"])
        assert found.code == 0
        started.terminate()

    assert len(shown) == 1


def test_metrics_urls_show_figures_and_probes_only(either: Fixture, seat: Seat) -> None:
    """Metrics are served without TLS, as kubeadm configures etcd."""
    (port,) = free_ports(1)
    started = either.start(
        *secured(seat), "--auto-tls", f"--listen-metrics-urls=http://127.0.0.1:{port}"
    )
    started.line("serving client traffic securely")

    statuses = {}
    for path in ("/metrics", "/health", "/readyz", "/version", "/v3/kv/range"):
        client = http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)
        client.request("GET", path)
        statuses[path] = client.getresponse().status
        client.close()

    assert statuses.pop("/readyz") in (200, 404)  # the etcd of the tests is older than that
    assert statuses == {"/metrics": 200, "/health": 200, "/version": 404, "/v3/kv/range": 404}
    with pytest.raises(ClientError), EtcdClient([f"127.0.0.1:{port}"], timeout_s=1.0) as grpc:
        get(grpc, "a")


def test_readiness_is_reported_to_an_init_daemon(standing: Standing) -> None:
    before_ready = set(iter(lambda: standing.daemon.recv(100), b"READY=1"))

    assert before_ready <= {b"EXTEND_TIMEOUT_USEC=60000000"}


def test_process_that_was_started_is_the_member(standing: Standing) -> None:
    pid = standing.started.pid

    assert Path(f"/proc/{pid}/comm").read_text() == "conclave-etcd\n"
    assert not Path(f"/proc/{pid}/task/{pid}/children").read_text()


def envtest_flags(seat: Seat) -> list[str]:
    """As controller-runtime starts `etcd` for a test suite."""
    return [
        f"--advertise-client-urls={seat.client_url}",
        "--data-dir=data",
        f"--listen-client-urls={seat.client_url}",
        "--listen-peer-urls=http://localhost:0",
        "--unsafe-no-fsync=true",
    ]


def kwokctl_flags(seat: Seat) -> list[str]:
    """As `kwokctl create cluster --runtime binary` starts `etcd`."""
    retention = ["--auto-compaction-retention=1", "--quota-backend-bytes=8589934592"]
    return [*seat.flags(), *retention, "--data-dir=data"]


@pytest.mark.first_in_ci
@pytest.mark.parametrize("flags", [envtest_flags, kwokctl_flags])
def test_launcher_of_kubernetes_finds_it_healthy_and_ends_it(
    either: Fixture, seat: Seat, flags: Callable[[Seat], list[str]]
) -> None:
    started = either.start(*flags(seat))

    def healthy() -> bool:
        try:
            with urllib.request.urlopen(f"{seat.client_url}/health", timeout=DEADLINE_S) as answer:
                return bool(answer.status == 200)
        except OSError:
            return False

    until(healthy)
    with seat.client() as client:
        put(client, "/registry/a", "1")
    assert started.terminate() == TERMINATED
    shutil.rmtree(either.directory / "data")
    assert either.start(*flags(seat)).ready()
