"""Real clusters warn before an outage. The disk of the machine may add a warning of its own."""

import json
import os
import re
import shutil
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.client.unix_http import request
from conclave.cluster.settings.config import ClusterConfig, paths_of
from conclave.cluster.settings.tls import ClusterTls
from tests.support.certificates import reissue
from tests.support.free_pages import write_until_etcd_counts_free_pages
from tests.support.home import at_home
from tests.support.polling import until
from tests.support.small_disk import leave_free, run_on_small_disk

pytestmark = pytest.mark.e2e


def warnings(health, code):
    return [each for each in health["warnings"] if each["code"] == code]


def await_warning(cluster, code):
    until(lambda: warnings(cluster.health(), code))
    return warnings(cluster.health(), code)[0]


def fill_the_disk(disk, engine="conclave"):
    subprocess.check_call(["mount", "-o", "remount,size=1g", disk])
    settings = {"directory": str(disk / "data"), "engine": engine}
    with at_home(disk) as home, Cluster.up(2, **settings) as cluster:
        socket = paths_of(ClusterConfig(directory=settings["directory"])).socket

        def get(target):
            return request(socket, "GET", target, timeout_s=60).status

        until(lambda: get("/health?strict=true") == 200)
        leave_free(disk, 30 << 20)

        (warning,) = cluster.health()["warnings"]
        assert warning["text"].startswith("the disk of n1 and n2 is 97 % full")
        assert cluster.status()["health"]["warnings"][0]["code"] == "disk-low"
        until(lambda: home("health").returncode == 0 and get("/health?strict=false") == 200)
        strict = home("health", "--strict")
        assert (strict.returncode, f"  try: {warning['hint']}\n" in strict.stdout) == (5, True)
        assert home.shell(re.findall(r"\((.*)\)", warning["hint"])[0]).returncode == 0
        assert cluster.health(strict=True)["reasons"][-1]["code"] == "warning"
        queries = ("strict=true", "strict", "strict=yes", "Strict=true")
        assert [get(f"/health?{each}") for each in queries] == [503, 400, 400, 400]
        assert "% full" not in json.dumps([*cluster.events()])

        (disk / "other-files").unlink()
        assert cluster.health()["warnings"] == []


def fill_the_disk_of_etcd(disk):
    fill_the_disk(disk, "etcd")


@pytest.mark.parametrize(
    "function", [fill_the_disk, pytest.param(fill_the_disk_of_etcd, marks=pytest.mark.long)]
)
def test_low_disk_fails_only_a_strict_check(tmp_path, function):
    run_on_small_disk(function, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("engine", ["conclave", "etcd"])
def test_hint_for_a_nearly_full_quota_ends_the_warning(tmp_path, engine):
    settings = {"name": "full", "engine": engine, "quota_backend_bytes": 64 << 20}
    with at_home(tmp_path) as home, Cluster.up(1, **settings) as cluster:
        for number in range(53):
            cluster.kv.put(f"k{number}", os.urandom(1 << 20))

        hint = await_warning(cluster, "quota-near")["hint"].partition(", or ")[0]
        look = home.document("health", "--endpoints", cluster.endpoints[0], "--strict")
        assert (look["state"], look["warnings"][0]["code"]) == ("degraded", "quota-near")
        assert hint == "conclave up --rolling --quota-backend-bytes 128MiB -c full"

        followed = home.shell(hint)
        assert followed.returncode == 0, followed.stderr
        until(lambda: not warnings(cluster.health(), "quota-near"))


@pytest.mark.long
@pytest.mark.parametrize("engine", ["conclave", "etcd"])
def test_warning_about_the_quota_is_right_at_once_after_a_defragmentation(tmp_path, engine):
    with at_home(tmp_path), Cluster.up(1, engine=engine, quota_backend_bytes=64 << 20) as cluster:
        for step in range(9):  # etcd wastes pages, and would exceed the quota
            assert not warnings(cluster.health(), "quota-near")
            for number in range(48):
                cluster.kv.put(f"k{step}/{number}", os.urandom(1 << 17))
            cluster.client.defrag(["all"])
        assert warnings(cluster.health(), "quota-near")

        cluster.clear().compact()
        if engine == "etcd":
            write_until_etcd_counts_free_pages(cluster, 40 << 20)
        assert cluster.client.defrag(["all"], if_free=0.3)["done"] == ["n1"]

        assert not warnings(cluster.health(), "quota-near")


@pytest.mark.parametrize("engine", ["conclave", pytest.param("etcd", marks=pytest.mark.long)])
def test_certificates_are_named_to_their_owner_and_to_observers(tmp_path, engine):
    settings = {"engine": engine, "tls": ClusterTls(own=True, client_cert_auth=True)}
    with at_home(tmp_path) as home, Cluster.up(1, **settings) as cluster:
        files, code = cluster.status()["tls"], "certificate-expiring"
        tls, now = Path(files["cacert"]).parent, datetime.now(UTC)
        look = ["health", "--endpoints", cluster.endpoints[0]]
        look += [f"--{name}={files[name]}" for name in ("cacert", "cert", "key")]
        assert warnings(cluster.health(), code) == home.document(*look)["warnings"] == []

        for path in (tls / "server.crt", Path(files["cert"]), tls / "ca.crt"):
            life = {"since": now - timedelta(days=300), "until": now + timedelta(days=9)}
            reissue(path, (tls / "ca.key").read_bytes(), **life)

        assert len(warnings(cluster.health(), code)) == 3
        until(lambda: len(home.document(*look)["warnings"]) == 3)
        strict = home(*look, "--strict")
        assert strict.returncode == 5
        for place in (f"of {cluster.endpoints[0]}", f"in {files['cert']}", f"in {tls}/ca.crt"):
            assert f"{place} expires at " in strict.stdout


@pytest.mark.long
def test_connected_cluster_follows_a_renewal_and_skips_a_small_gain(tmp_path):
    with at_home(tmp_path) as home, Cluster.up(1, engine="etcd", tls=ClusterTls(own=True)) as etcd:
        tls, now = Path(etcd.status()["tls"]["cacert"]).parent, datetime.now(UTC)
        key, since = (tls / "ca.key").read_bytes(), now - timedelta(days=300)
        reissue(tls / "server.crt", key, since=since, until=now + timedelta(days=9))
        access = "--endpoints", etcd.endpoints[0], f"--cacert={tls}/ca.crt"
        home.done("connect", "prod", *access, "--allow-maintenance")
        prod = Cluster("prod")
        etcd.kv.put("large", os.urandom(1 << 20))

        assert await_warning(prod, "certificate-expiring")["member"] == "n1"
        assert [*home.document("defrag", "all", "--if-free=90%", "-c", "prod")["skipped"]] == ["n1"]
        etcd.kv.delete("large")
        etcd.compact()
        write_until_etcd_counts_free_pages(etcd, 500_000)
        assert home.document("defrag", "all", "--if-free=50%", "-c", "prod")["done"] == ["n1"]

        reissue(tls / "server.crt", key, until=now + timedelta(days=300))
        until(lambda: prod.health(strict=True)["state"] == "healthy", deadline_s=120)


@pytest.mark.long
def test_backup_that_cannot_be_written_degrades_the_cluster(tmp_path):
    with at_home(tmp_path) as home:
        directory = tmp_path / "backups"
        home.done("up", "1", "--ports=auto", "--backup-every=2s", f"--backup-to={directory}")
        cluster = Cluster()
        until(cluster.snapshots)
        assert not cluster.health()["reasons"]

        shutil.rmtree(directory)
        directory.write_text("a file is in the way")
        cluster.kv.put("key", "value")

        (reason,) = until(lambda: cluster.health()["reasons"])
        assert (reason["code"], str(directory) in reason["text"]) == ("backup-overdue", True)
