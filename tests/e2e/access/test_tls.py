"""A cluster with TLS, used through the printed commands, the environment, conclave's tools and the
Python API."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.settings.tls import ClusterTls
from conclave.node.proto import rpc
from conclave.tools.api.cluster import Cluster
from conclave.tools.cli.framework.exit import Exit
from tests.support.certificates import ServerCertificates
from tests.support.etcdctl import BINARY
from tests.support.home import at_home
from tests.support.live_cluster import LiveCluster, running_cluster
from tests.support.ports import free_block

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def strict(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    """Three nodes with generated certificates that require client certificates."""
    directory = tmp_path_factory.mktemp("strict")
    with running_cluster(directory, "tls", 3, "--tls", "--client-cert-auth") as cluster:
        yield cluster


# One command.


def test_printed_lines_work_in_a_shell(strict: LiveCluster) -> None:
    lines = [line.strip() for line in strict.up().splitlines()]
    exports = [line for line in lines if line.startswith("export ETCDCTL_")]

    ran = strict.home.shell(
        "\n".join([*exports, "etcdctl put greeting hello; etcdctl get greeting"])
    )

    assert "OK\ngreeting\nhello\n" in ran.stdout, ran.stderr
    assert len(exports) == 2


def test_environment_works_in_a_shell(strict: LiveCluster) -> None:
    ran = strict.home.shell('eval "$(conclave env -c tls)"; etcdctl member list -w json')

    urls = [member["clientURLs"] for member in json.loads(ran.stdout)["members"]]
    assert sorted(urls) == [[endpoint] for endpoint in strict.endpoints]
    assert all(endpoint.startswith("https://127.0.0.1:") for endpoint in strict.endpoints)


def test_documents_say_what_clients_need(strict: LiveCluster) -> None:
    document = strict.home.document(*strict.up_command)

    assert document["endpoints"] == strict.endpoints
    assert document["status"]["tls"] == strict.status()["tls"]
    assert document["status"]["tls"]["client_cert_auth"] is True
    assert strict.node("n1")["client"] == strict.endpoints[0]
    assert all(Path(document["status"]["tls"][name]).exists() for name in ("cacert", "cert", "key"))


def test_conclaves_commands_find_the_certificates(strict: LiveCluster) -> None:
    strict.home.done("kv", "put", "k", "v", "-c", "tls")

    assert strict.home.done("kv", "get", "k", "-c", "tls") == "k\nv\n"
    for workload in ("put", "watch"):
        few = ("--total", "50", "--clients", "4")
        report = strict.home.document("bench", workload, *few, "-c", "tls")
        assert report["errors"] == {}
        assert report["requests"] == (50 if workload == "put" else 200)
    findings = strict.home.document("doctor", "-c", "tls")["findings"]
    (certificates,) = [each for each in findings if each["check"] == "certificates"]
    assert certificates["level"] == "ok"


# Its life.


def test_nodes_are_added_and_removed_over_tls(strict: LiveCluster) -> None:
    leader = strict.leader
    strict.home.done("kill", "leader", "-c", "tls")
    strict.new_leader(leader)
    strict.heal()
    strict.home.done("transfer", "-c", "tls")
    strict.home.done("add", "-c", "tls")
    added = strict.status()["nodes"][-1]
    with strict.api(leader) as api:
        before = api.put(b"k", b"v").header.revision
    strict.home.done("remove", added["name"], "-c", "tls")

    assert added["client"].startswith("https://")
    assert before in [record.mod_revision for record in strict.assert_equal_contents()]


def test_cluster_comes_back_with_the_same_certificates(fresh: Callable[..., LiveCluster]) -> None:
    cluster = fresh(1, "--tls")
    files = {path: path.read_bytes() for path in (cluster.data / "tls").iterdir()}
    with cluster.api("n1") as api:
        api.put(b"k", b"v")
    cluster.down()
    cluster.up()

    assert {path: path.read_bytes() for path in (cluster.data / "tls").iterdir()} == files
    with cluster.api("n1") as api:
        assert api.get(b"k").kvs[0].value == b"v"
    cluster.down()
    cluster.up("--no-tls")
    with cluster.api("n1") as api:
        assert api.get(b"k").kvs[0].value == b"v"
        listed = api.call(
            "/etcdserverpb.Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse
        )
    assert cluster.tls is None
    assert [list(member.clientURLs) for member in listed.members] == [
        [f"http://{cluster.endpoints[0]}"]
    ]


def test_users_own_certificates(fresh: Callable[..., LiveCluster], tmp_path: Path) -> None:
    files = ServerCertificates(tmp_path / "files")
    cluster = fresh(
        *(1, "--cert-file", str(files.cert), "--key-file", str(files.key)),
        *("--trusted-ca-file", str(files.ca), "--client-cert-auth"),
        *("--client-cert-file", str(files.client_cert)),
        *("--client-key-file", str(files.client_key)),
    )
    cluster.assert_serves("n1")
    cluster.down()
    files.key.write_text("gone")

    ran = cluster.home(*cluster.up_command)

    assert ran.returncode == Exit.FAILED
    assert "server.key is invalid" in ran.stderr
    assert "try: " in ran.stderr


def test_python_api_names_the_certificate_files(tmp_path: Path) -> None:
    chosen: dict[str, Any] = {"ephemeral": True, "port_base": free_block(1)}
    with at_home(tmp_path) as home, Cluster.up(1, tls=ClusterTls(own=True), **chosen) as cluster:
        tls, variables = cluster.tls, cluster.env()
        done = subprocess.run(
            [str(BINARY), "put", "k", "v"],
            env={**home.environment, **variables},
            capture_output=True,
            text=True,
            timeout=60,
        )

    assert tls is not None
    assert variables["ETCDCTL_CACERT"] == tls["cacert"]
    assert "ETCDCTL_CERT" not in variables
    assert done.stdout == "OK\n", done.stderr
