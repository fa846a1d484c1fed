"""The dashboard in a real browser."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Callable, Iterator

import pytest
from msgspec.structs import replace
from playwright.sync_api import Browser, Page, expect

from conclave.cluster.model.service_settings.settings import Check, ServiceSettings
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.tools.drill.view.directory import write_report
from tests.support.browser import running_browser, visit
from tests.support.drill_report import leader_kill
from tests.support.live_cluster import DEADLINE_S, LiveCluster

pytestmark = pytest.mark.e2e

expect.set_options(timeout=1_000 * DEADLINE_S)
LARGE = 1_400_000
WIDE_TABLES = """[...document.querySelectorAll(".scroll")]
    .filter((region) => region.scrollWidth > region.clientWidth)
    .map((region) => region.ariaLabel)"""
"""Regions that have to be scrolled sideways."""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with running_browser() as running:
        yield running


@pytest.fixture
def page(browser: Browser, cluster: LiveCluster) -> Iterator[Page]:
    with visit(browser) as guest:
        yield guest.open(cluster)


def put(cluster: LiveCluster, key: bytes, value: bytes) -> None:
    with EtcdClient(cluster.endpoints) as client:
        client.put(rpc.PutRequest(key=key, value=value))


def test_page_shows_the_leader_and_follows_when_it_is_killed(
    page: Page, cluster: LiveCluster
) -> None:
    connection, leader = page.locator("#connection"), cluster.leader
    expect(connection).to_contain_text(f"leader {leader}")

    cluster.client.kill([leader])
    successor = cluster.new_leader(leader)

    expect(connection).to_contain_text(f"leader {successor}")
    expect(page.locator("table.nodes tr[data-state=exited] th")).to_have_text(leader)
    alive = page.locator(".ring .link[data-kind=heartbeat]")
    expect(alive).to_have_count(1)
    expect(alive.filter(has_text=leader)).to_have_count(0)
    expect(page.locator("ol.events")).to_contain_text("leader.elected")
    cost = re.compile(f"^{leader} killed → {successor} elected after .* → writes resume after ")
    expect(page.locator(".last-fault")).to_have_text(cost)


def test_page_shows_the_health_first_and_none_without_contact(
    page: Page, cluster: LiveCluster
) -> None:
    health, follower = page.locator("#view > :first-child"), cluster.followers[0]
    expect(health).to_have_text("healthy, tolerates 1 failure")

    cluster.client.pause([follower])
    expect(health).to_have_text(f"degraded, tolerates no failures{follower} is paused")

    supervisor = cluster.status()["supervisor"]["pid"]
    os.kill(supervisor, signal.SIGSTOP)
    try:
        expect(health).to_have_text("health unknown")
    finally:
        os.kill(supervisor, signal.SIGCONT)
    expect(health).to_contain_text("degraded")


@pytest.mark.long
def test_page_shows_the_present_cause_until_it_ends(page: Page, cluster: LiveCluster) -> None:
    follower = cluster.followers[0]
    cause = page.locator(".health + .causes li[data-cause=down]")

    cluster.client.kill([follower])
    expect(cause.locator("strong")).to_contain_text(follower)
    expect(cause).to_contain_text("next: conclave")

    cluster.client.start([follower])
    expect(cause).to_have_count(0)


def test_buttons_do_what_they_say(page: Page, cluster: LiveCluster) -> None:
    follower = cluster.followers[0]

    page.get_by_role("button", name=f"Pause {follower}").click()
    page.get_by_role("button", name=f"Resume {follower}").wait_for()
    assert cluster.node(follower)["state"] == "paused"
    page.get_by_role("button", name=f"Resume {follower}").click()
    page.get_by_role("button", name=f"Make leader {follower}").click()

    cluster.await_true(lambda: cluster.status()["leader"] == follower, f"{follower} leads")


def test_service_is_shown_with_its_outage(page: Page, cluster: LiveCluster) -> None:
    table = page.locator("table.services")
    expect(table).to_be_hidden()
    probe = Check(command=("test", "-e", "/missing"), every_ms=200)
    cluster.client.add_service(ServiceSettings(name="idle", run=("sleep", "1000"), probe=probe))
    try:
        expect(table).to_contain_text("exit code 1")
        expect(page.locator(".ring .program")).to_contain_text("no response for")
        assert page.evaluate(WIDE_TABLES) == []
        page.get_by_role("button", name="Kill idle").click()
        expect(page.locator("table.services tr[data-state=exited] th")).to_have_text("idle")
    finally:
        cluster.client.remove_service("idle")
    expect(table).to_be_hidden()


def test_link_is_cut_and_healed_by_a_click(page: Page, cluster: LiveCluster) -> None:
    page.get_by_role("button", name=re.compile("^n1 to n2.*cut$")).click()
    page.get_by_role("button", name=re.compile("^n1 to n2: cut; heal$")).click()
    page.get_by_role("button", name=re.compile("^n1 to n2.*cut$")).wait_for()

    kinds = [event["type"] for event in cluster.client.events() if event.get("target") == "n1:n2"]
    assert [kind for kind in kinds if kind != "fault.hit"] == ["fault.set", "fault.cleared"]


def test_clients_that_are_cut_off_are_in_the_picture(page: Page) -> None:
    page.get_by_role("button", name="client to n2", exact=False).click()
    cut = page.locator(".ring .link[data-kind=cut]")
    expect(cut).to_contain_text("client and n2: cut")
    expect(page.locator(".ring .program")).to_contain_text("client")

    page.get_by_role("button", name="client to n2", exact=False).click()
    expect(cut).to_have_count(0)


def test_node_is_shown_in_detail(page: Page, cluster: LiveCluster) -> None:
    page.get_by_role("button", name="n2", exact=True).click()

    panel = page.get_by_label("Node n2", exact=True)
    expect(panel).to_contain_text(cluster.endpoint("n2"))
    expect(panel.locator("pre")).to_contain_text("serving")
    page.get_by_role("button", name="Close").click()
    expect(panel).to_have_count(0)


def test_address_lets_in_one_browser(browser: Browser, cluster: LiveCluster) -> None:
    url = cluster.client.call("dashboard")["url"]
    with visit(browser) as first, visit(browser) as second:
        first.page.goto(url)
        first.page.get_by_text("is the leader in term").first.wait_for()
        second.page.goto(url)

        expect(second.page.locator("main")).to_contain_text("This browser is not authorized")
        second.complaints.clear()  # the refusal of the token
        assert second.open(cluster)
        first.page.reload()
        first.page.get_by_text("is the leader in term").first.wait_for()


@pytest.mark.long
def test_seven_nodes_fit_a_phone_screen(
    browser: Browser, fresh: Callable[..., LiveCluster]
) -> None:
    cluster = fresh(7)
    with visit(browser, viewport={"width": 360, "height": 700}) as guest:
        page = guest.open(cluster)
        expect(page.locator("table.nodes tbody tr")).to_have_count(7)

        for view in ("Keys", "Drills", "Replay", "Cluster"):
            page.get_by_role("link", name=view, exact=True).click()
            page.locator("#view > *").first.wait_for()
            assert page.evaluate("document.documentElement.scrollWidth") <= 360, view


def test_actions_are_reachable_on_a_phone_screen(browser: Browser, cluster: LiveCluster) -> None:
    with visit(browser, viewport={"width": 390, "height": 844}) as guest:
        button = guest.open(cluster).get_by_role("button", name="Kill n1").bounding_box()

    assert button is not None
    assert button["x"] + button["width"] <= 390


def test_keys_are_found_and_shown_whatever_they_are(page: Page, cluster: LiveCluster) -> None:
    put(cluster, b"/registry/pods/a", b'{"kind":"Pod"}')
    put(cluster, b"/registry/pods/b", b"second")
    put(cluster, b"bytes\xff\x00", b"\x00\x01\xfe")
    put(cluster, b"large", b"x" * LARGE)
    put(cluster, b"<i>markup", b"<script>alert(1)</script>")

    page.get_by_role("link", name="Keys").click()
    page.locator("summary", has_text="/").first.click()
    page.locator("summary", has_text="registry/").click()
    page.locator("summary", has_text="pods/").click()
    page.get_by_role("button", name="a", exact=True).click()
    expect(page.get_by_label("Value", exact=True)).to_contain_text('"kind": "Pod"')

    page.get_by_role("button", name=r"bytes\xff\x00").click()
    expect(page.get_by_label("Value", exact=True)).to_contain_text("00 01 fe")
    page.get_by_role("button", name="<i>markup").click()
    expect(page.get_by_label("Value", exact=True)).to_have_text("<script>alert(1)</script>")
    page.get_by_role("button", name="large").click()
    page.get_by_role("button", name="Show all").click()
    expect(page.get_by_label("Value", exact=True)).to_have_text("x" * LARGE)


def test_value_is_shown_as_it_is_stored(page: Page, cluster: LiveCluster) -> None:
    value = '{"uid":12345678901234567890,"rate":1.0,"note":"' + "ж" * 100 + '"}'
    put(cluster, b" id\n", value.encode())

    page.get_by_role("link", name="Keys").click()
    page.get_by_role("button", name=r"\x20id\x0a", exact=True).click()

    expect(page.get_by_label("Value", exact=True)).to_contain_text('"uid": 12345678901234567890')
    expect(page.get_by_label("Value", exact=True)).to_contain_text('"rate": 1.0')
    expect(page.locator("ol.revisions")).to_contain_text("жжж…")


def test_prefix_is_watched_and_a_key_changed(page: Page, cluster: LiveCluster) -> None:
    put(cluster, b"watched", b"one")
    page.get_by_role("link", name="Keys").click()
    page.get_by_role("button", name="Watch").first.click()
    page.get_by_role("button", name="watched").click()

    expect(page.get_by_role("button", name="Write")).to_be_hidden()
    page.get_by_label("Allow changes").check()
    page.get_by_label("New value").fill("two")
    page.get_by_role("button", name="Write").click()

    expect(page.locator("#changes")).to_contain_text("watched two")
    page.get_by_role("button", name="Older revisions").click()
    expect(page.locator("ol.revisions li")).to_have_count(2)
    with EtcdClient(cluster.endpoints) as client:
        (found,) = client.range(rpc.RangeRequest(key=b"watched")).kvs
    assert found.value == b"two"


def test_watch_of_a_prefix_leaves_a_leader_that_is_paused(page: Page, cluster: LiveCluster) -> None:
    leader = cluster.leader
    put(cluster, b"moving", b"zero")
    page.get_by_role("link", name="Keys").click()
    with page.expect_response("**/v3/watch"):
        page.get_by_role("button", name="Watch").first.click()
    put(cluster, b"moving", b"one")
    expect(page.locator("#changes")).to_contain_text("moving one")

    cluster.client.pause([leader])
    with EtcdClient([cluster.endpoint(cluster.new_leader(leader))], timeout_s=30) as client:
        client.put(rpc.PutRequest(key=b"moving", value=b"two"))

    expect(page.locator("#changes")).to_contain_text("moving two")
    expect(page.locator("#changes li")).to_have_count(2)


@pytest.mark.long
def test_watch_of_a_prefix_marks_a_restore_and_a_compaction_and_goes_on(
    browser: Browser, fresh: Callable[..., LiveCluster]
) -> None:
    cluster = fresh(1)
    cluster.client.save("empty")
    with visit(browser) as guest:
        page = guest.open(cluster)
        changes = page.locator("#changes")
        put(cluster, b"a/k", b"zero")
        page.get_by_role("link", name="Keys").click()
        with page.expect_response("**/v3/watch"):
            page.get_by_role("button", name="Watch").nth(1).click()
        put(cluster, b"a/k", b"undone")
        expect(changes).to_contain_text("a/k undone")

        cluster.client.restore("empty", keep_revisions=True)
        for _ in range(3):
            put(cluster, b"other", b"")
        expect(changes).to_contain_text("restored or replaced")
        put(cluster, b"a/k", b"restored")
        expect(changes).to_contain_text("a/k restored")

        for _ in range(3):
            put(cluster, b"other", b"")
        cluster.client.compact()
        cluster.client.restart(["all"])
        put(cluster, b"a/k", b"later")
        expect(changes).to_contain_text("a/k later")
        expect(changes).to_contain_text("is compacted")
        guest.complaints[:] = [text for text in guest.complaints if "Failed to load" not in text]


@pytest.mark.long
def test_open_page_reconnects_after_a_restart_of_the_cluster(
    browser: Browser, fresh: Callable[..., LiveCluster]
) -> None:
    cluster = fresh(1)
    with visit(browser) as guest:
        page = guest.open(cluster)
        cluster.home.done("down", "-c", cluster.name)
        expect(page.locator("#connection")).to_contain_text("is not responding")
        # The node's own buttons depend on whether the page has seen it stop.
        page.get_by_role("button", name="client to n1").click()
        expect(page.locator("#notices")).to_contain_text("to n1: the supervisor is not responding")
        page.get_by_role("link", name="Drills").click()
        expect(page.get_by_role("heading", name="Run a drill")).to_be_visible()
        page.get_by_role("link", name="Cluster").click()

        cluster.up()

        expect(page.locator("#connection")).to_contain_text("leader n1")
        page.get_by_role("button", name="Pause n1").click()
        page.get_by_role("button", name="Resume n1").click()
        page.reload()
        expect(page.locator("#connection")).to_contain_text("leader n1")
        guest.complaints.clear()  # of requests without an answer


def test_charts_show_the_time_under_the_pointer(page: Page) -> None:
    chart = page.get_by_role("img", name=re.compile(r"^Committed entries per second: \d+ entries"))
    chart.hover()

    expect(page.locator("#trend .values").first).to_have_text(
        re.compile(r"^\d\d:\d\d:\d\d.*entries \d+$")
    )


def test_own_drill_runs_and_is_stopped(browser: Browser, cluster: LiveCluster) -> None:
    folder = cluster.home.directory / "drills"
    folder.mkdir(exist_ok=True)
    (folder / "mine.yaml").write_text("title: <i>Mine</i>\nsteps: [{sleep: 1h}]\n")
    cluster.home.done("dashboard", "--no-open", "-c", cluster.name)
    with visit(browser) as guest:
        page = guest.open(cluster)
        page.get_by_role("link", name="Drills").click()
        page.get_by_label("Drill", exact=True).select_option("mine")
        page.get_by_role("button", name="Run").click()
        expect(page.locator("#run pre")).to_contain_text("<i>Mine</i>")
        page.get_by_role("button", name="Stop").click()
        expect(page.locator("#run")).to_contain_text("mine.yaml finished:")


def test_past_drill_shows_its_outage_its_report_and_its_replay(
    page: Page, cluster: LiveCluster
) -> None:
    name = "<b>50% & more"
    run = cluster.data / "drills" / f"99990131-092107-{name}"  # the newest
    write_report(replace(leader_kill(), name=name, warnings=("no message",)), run)

    page.get_by_role("link", name="Drills").click()
    row = page.get_by_role("row", name=name)
    expect(row).to_contain_text(re.compile(r"clients \d+ ms"))
    expect(row).to_contain_text("warning: no message")
    with page.context.expect_page() as opened:
        row.get_by_role("button", name="Open").click()
    expect(opened.value).to_have_title(re.compile(re.escape(name)))

    page.get_by_role("link", name="Replay", exact=True).first.click()
    page.get_by_label("Recorded drill").select_option(index=1)
    expect(page.locator(".ring [data-role=leader]")).to_have_count(1)
    expect(page.locator(".ring [data-role=unknown]")).to_have_count(0)
    page.get_by_role("button", name="Next election").click()
    step = page.locator("#steps [aria-current]")
    expect(step).to_contain_text("campaigns")
    expect(step).to_be_in_viewport()
