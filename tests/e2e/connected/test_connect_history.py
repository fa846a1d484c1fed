"""A connected cluster that went back, or lost members by force, waits for a person."""

import shutil
from contextlib import suppress

import pytest

from conclave import Cluster
from conclave.node.client.etcd_client import ClientError, EtcdClient
from tests.support.connected import await_health, reasons_of
from tests.support.divergence import RIGHT, put
from tests.support.etcd_choice import chosen_etcd
from tests.support.etcd_cluster import EtcdCluster
from tests.support.home import at_home
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, pytest.mark.long]
CHANGED = "cluster history-changed"
MEMBERS = range(3)


@pytest.fixture
def etcd(tmp_path):
    flags = ["--heartbeat-interval=50", "--election-timeout=500", "--strict-reconfig-check=false"]
    with EtcdCluster(tmp_path, 3, flags, chosen_etcd().path) as made:
        yield made


@pytest.fixture
def home(tmp_path, etcd):
    (tmp_path / "home").mkdir()
    with at_home(tmp_path / "home") as made:
        made.done("connect", "prod", "--endpoints", ",".join(etcd.endpoints))
        await_health(made, "healthy")
        yield made


def write(etcd, count, member=0):
    for _ in range(count):
        put(etcd, member, b"secret", RIGHT)


def observe(home):
    """Each call waits for a poll, and the record needs two in a row."""
    for _ in range(3):
        home.client("prod").health()


def await_change(home):
    def change():
        reasons = home.client("prod").health()["reasons"]
        return next((each for each in reasons if each["code"] == "history-changed"), None)

    return until(change, "the change", 30)


def assert_only_acceptance_ends_it(home, members):
    home.done("down", "-c", "prod")
    home.done("up", "-c", "prod")
    home.done("connect", "prod")
    assert CHANGED in reasons_of(home.client("prod").health())
    assert "conclave connect prod --accept-data-loss" in home("health", "-c", "prod").stdout

    accepted = home.document("connect", "prod", "--accept-data-loss")

    assert "a possible loss of data is accepted" in accepted["warnings"][0]
    assert len(await_health(home, "healthy")["members"]) == members


def remove(etcd, member, through):
    def is_removed():
        with suppress(ClientError), EtcdClient([etcd.endpoints[through]], timeout_s=2.0) as client:
            found = [each.ID for each in client.members() if each.name == f"m{member}"]
            for each in found:
                client.member_remove(each)
            return not found
        return False

    until(is_removed, "the removal", 30)


@pytest.mark.parametrize("is_watched", [True, False])
@pytest.mark.parametrize("missed", [0, 20])
def test_forced_member_is_reported_until_it_is_accepted(home, etcd, missed, is_watched):
    etcd.kill(2)
    write(etcd, missed)
    observe(home)
    if not is_watched:
        home.done("down", "-c", "prod")
    etcd.stop()

    etcd.start(2, "--force-new-cluster")
    write(etcd, 2 * missed, member=2)
    home.done("up", "-c", "prod")

    assert "m2 serves without m0 and m1" in await_change(home)["text"]
    assert_only_acceptance_ends_it(home, members=1)


@pytest.mark.parametrize(("later", "text"), [(0, "from 11 to 1"), (30, "log is too short")])
def test_restore_with_the_same_ids_is_reported(home, etcd, tmp_path, later, text):
    etcd.save(tmp_path / "old.db")
    write(etcd, 10)
    for _ in range(5):
        etcd.await_write()
    observe(home)
    home.done("down", "-c", "prod")

    etcd.restore(tmp_path / "old.db")
    write(etcd, later)
    home.done("up", "-c", "prod")

    assert text in await_change(home)["text"]
    assert_only_acceptance_ends_it(home, members=3)


def test_empty_members_are_reported_by_each_command(home, etcd, tmp_path):
    write(etcd, 3)
    observe(home)

    etcd.stop()
    for each in MEMBERS:
        shutil.rmtree(tmp_path / f"m{each}")
    for each in MEMBERS:
        etcd.start(each)

    text = "the revision went back from 4 to 1"
    assert text in await_health(home, "degraded", CHANGED)["reasons"][0]["text"]
    assert 'reason{code="history-changed",member=""} 1.0' in Cluster("prod").metrics()
    assert home("wait", "healthy", "--timeout", "1s", "-c", "prod").returncode != 0
    for command in (["status"], ["diagnose", "--for", "1s"], ["repair", "--dry-run"]):
        assert text in " ".join(home(*command, "-c", "prod").stdout.split()), command


@pytest.mark.parametrize("is_watched", [True, False])
def test_removal_of_all_but_a_follower_raises_no_alarm(home, etcd, is_watched):
    write(etcd, 3)
    observe(home)
    leader = etcd.endpoints.index(Cluster("prod").leadership()["endpoint"])
    other, last = (each for each in MEMBERS if each != leader)
    if not is_watched:
        home.done("down", "-c", "prod")

    remove(etcd, other, through=last)
    remove(etcd, leader, through=last)
    home.done("up", "-c", "prod")

    assert [each["name"] for each in await_health(home, "healthy")["members"]] == [f"m{last}"]


def test_restart_of_all_members_raises_no_alarm(home, etcd):
    etcd.kill(2)
    write(etcd, 50)
    observe(home)

    etcd.stop()
    for each in MEMBERS:
        etcd.start(each)

    await_health(home, "healthy")
    observe(home)
    await_health(home, "healthy")
