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
from conclave.tools.drill.report.document import Report
from conclave.tools.drill.view.directory import write_report
from tests.e2e.conftest import ENGINES, STABLE_LEADER
from tests.support.browser import misfits, running_browser, visit
from tests.support.drill_report import leader_kill, split_vote
from tests.support.live_cluster import DEADLINE_S, LiveCluster

pytestmark = pytest.mark.e2e

expect.set_options(timeout=1_000 * DEADLINE_S)
HEALTH_AND_LOG = """[...document.querySelectorAll("table.nodes tbody tr")]
    .map((row) => [row.cells[3].textContent, row.cells[4].textContent])"""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with running_browser() as running:
        yield running


@pytest.fixture
def page(browser: Browser, cluster: LiveCluster) -> Iterator[Page]:
    with visit(browser) as guest:
        yield guest.open(cluster)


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
    expect(page.locator(".outage .story")).to_have_text(cost)


def test_page_shows_the_health_and_none_without_contact(page: Page, cluster: LiveCluster) -> None:
    health, follower = page.get_by_role("group", name="Health"), cluster.followers[0]
    expect(health.locator("strong")).to_have_text("healthy, tolerates 1 failure")

    cluster.client.pause([follower])
    expect(health).to_contain_text(f"degraded, tolerates no failures{follower} is paused")

    supervisor = cluster.status()["supervisor"]["pid"]
    os.kill(supervisor, signal.SIGSTOP)
    try:
        expect(page.locator(".answer strong")).to_have_text(["unknown"] * 3)
        expect(page.locator(".answer li")).to_have_count(0)
        expect(page.locator(".contact")).to_contain_text("Everything below is from")
        expect(page.get_by_role("button", name=f"Resume {follower}")).to_be_disabled()
    finally:
        os.kill(supervisor, signal.SIGCONT)
    expect(health).to_contain_text("degraded")


@pytest.mark.long
def test_page_shows_the_present_cause_until_it_ends(page: Page, cluster: LiveCluster) -> None:
    follower = cluster.followers[0]
    cause = page.locator(".causes li[data-cause=down]")

    cluster.client.kill([follower])
    expect(cause.locator("strong")).to_contain_text(follower)
    expect(cause).to_contain_text("next: conclave")

    cluster.client.start([follower])
    expect(cause).to_have_count(0)


def test_buttons_do_what_they_say(page: Page, cluster: LiveCluster) -> None:
    follower = cluster.followers[0]

    page.get_by_role("button", name=f"Pause {follower}").click()
    expect(page.get_by_role("button", name=f"Resume {follower}")).to_be_enabled()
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
        expect(page.locator(".ring .program")).to_contain_text("failing for")
        assert misfits(page) == []
        page.get_by_role("button", name="Kill idle").click()
        expect(page.locator("table.services tr[data-state=exited] th")).to_have_text("idle")
    finally:
        cluster.client.service_rm("idle")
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


@pytest.mark.long
def test_stopped_cluster_says_how_to_start_it_and_returns(
    browser: Browser, fresh: Callable[..., LiveCluster]
) -> None:
    cluster = fresh(1)
    with visit(browser) as guest:
        page, main = guest.open(cluster), guest.page.locator("main")
        cluster.home.done("down", "-c", cluster.name)

        expect(page.locator("#connection")).to_have_text(f"{cluster.name}: stopped")
        expect(main).to_contain_text(f"Cluster {cluster.name} is stopped.")
        expect(main.locator("code")).to_have_text(f"conclave up -c {cluster.name}")
        expect(main).not_to_contain_text(re.compile("voters up|is the leader|Kill"))
        for view in ("Keys", "Drills", "Cluster"):
            page.get_by_role("link", name=view).click()
            expect(page.get_by_role("link", name=view)).to_have_attribute("aria-current", "page")
            expect(main).to_contain_text("is stopped.")
            expect(main.locator("button:enabled")).to_have_count(0)

        cluster.up()

        expect(page.locator("#connection")).to_contain_text("leader n1")
        expect(page.locator(".contact")).to_be_hidden()
        page.get_by_role("button", name="Pause n1").click()
        page.get_by_role("button", name="Resume n1").click()
        page.reload()
        expect(page.locator("#connection")).to_contain_text("leader n1")
        guest.forgive_failed_requests()


@pytest.mark.long
def test_outage_keeps_its_time_after_a_start_and_a_transfer(
    browser: Browser, fresh: Callable[..., LiveCluster]
) -> None:
    cluster = fresh(3, *STABLE_LEADER)
    with visit(browser) as guest:
        page = guest.open(cluster)
        leader, story = cluster.leader, page.locator(".outage .story")
        cluster.client.kill([leader])
        expect(story).to_have_text(re.compile(f"^{leader} killed → .* → writes resume after "))
        told, outage = story.inner_text(), cluster.status()["last_outage"]

        cluster.heal()
        cluster.client.wait("healthy")
        page.get_by_role("button", name=f"Make leader {leader}").click()

        expect(page.locator("#connection")).to_contain_text(f"healthy, leader {leader}")
        assert (story.inner_text(), cluster.status()["last_outage"]) == (told, outage)


def test_faults_are_shown_at_their_node_until_they_are_healed(
    page: Page, cluster: LiveCluster
) -> None:
    row, faults = page.locator("table.nodes tr[data-key=n2]"), page.locator(".faults")
    cluster.home.done("slow", "n2", "--fsync", "200ms", "-c", cluster.name)
    cluster.client.call("link", ways=["client:n3"], blocked=True)

    expect(row).to_contain_text("fsync 200ms")
    expect(page.locator(".ring .node[data-key=n2] .fault")).to_have_text("fsync 200ms")
    expect(faults).to_contain_text("n2 fsync 200ms, client:n3 blocked")

    cluster.client.heal()
    expect(faults).to_contain_text("No active faults.")
    expect(row).not_to_contain_text("fsync")
    expect(page.locator(".outage")).not_to_contain_text("client:n3")


def test_disk_cpu_and_clock_are_slowed_and_healed_by_clicks(
    page: Page, cluster: LiveCluster
) -> None:
    def texts() -> set[str]:
        return {fault["text"] for fault in cluster.status()["faults"]}

    page.get_by_role("button", name="Slow n3").click()
    for label, value in {"Disk": "5", "CPU": "90", "speed": "0.9", "offset": "-2"}.items():
        page.get_by_role("dialog").get_by_label(label).fill(value)
    page.get_by_role("dialog").get_by_role("button", name="Slow").click()

    page.get_by_role("button", name="Heal n3 cpu 90%").click()
    expect(page.locator("button.fault")).to_have_count(2)
    assert texts() == {"fsync 5ms", "clock -2s clock rate 0.9"}


@pytest.mark.long
@pytest.mark.parametrize("width", [1280, 390])
def test_buttons_stay_under_the_pointer(browser: Browser, cluster: LiveCluster, width: int) -> None:
    with visit(browser, viewport={"width": width, "height": 900}) as guest:
        page = guest.open(cluster)
        kill = page.get_by_role("button", name="Kill n3")
        kill.hover()
        before = kill.bounding_box()
        assert before is not None

        def assert_unmoved() -> None:
            assert kill.bounding_box() == pytest.approx(before, abs=1)

        cluster.client.call("slow", nodes=["n1"], fsync_ms=1, clock_ms=1)
        cluster.client.kill(["n2", "n3"])
        expect(page.locator(".health")).to_contain_text("unavailable")
        expect(kill).to_be_disabled()
        assert_unmoved()

        cluster.heal()
        expect(page.locator(".health strong")).to_contain_text("healthy")
        assert_unmoved()


@pytest.mark.long
def test_healthy_nodes_are_not_behind_under_load(page: Page, cluster: LiveCluster) -> None:
    """Nodes report at different moments, so their last reports differ."""
    seen: set[str] = set()

    def has_seen_enough() -> bool:
        rows, status = page.evaluate(HEALTH_AND_LOG), cluster.status()
        assert [log for health, log in rows if health == "healthy" and "behind" in log] == []
        for node in status["nodes"]:
            if node["name"] == status["leader"]:
                assert node["lag"] == max(0, (node["commit"] or 0) - (node["applied"] or 0))
        if any(node["lag"] for node in status["nodes"]):
            seen.add(str(rows))
        return len(seen) >= 5

    load = cluster.home.start_shell(f"exec conclave bench -c {cluster.name} --total 0 --for 60s")
    try:
        cluster.await_true(has_seen_enough, "five states under load")
    finally:
        load.terminate()
        load.communicate()


def test_real_etcd_offers_only_the_faults_that_it_supports(
    browser: Browser, fresh: Callable[..., LiveCluster]
) -> None:
    with visit(browser) as guest:
        page = guest.open(fresh(1, *ENGINES["etcd"]))
        page.get_by_role("button", name="Slow n1").click()

        expect(page.get_by_role("dialog").locator("label")).to_have_text(re.compile("^CPU"))


def test_charts_have_a_legend_with_the_time_under_the_pointer(page: Page) -> None:
    name = re.compile(r"^Committed entries per second: [\d\s]+ entries")  # such as 1 485
    chart = page.get_by_role("img", name=name)
    chart.hover()

    expect(page.locator("#trend .values").first).to_have_text(
        re.compile(r"^\d\d:\d\d:\d\d.*entries [\d\s]+$")
    )
    expect(page.locator("#trend .marks span")).to_have_text(["election", "no leader"])
    expect(page.locator("#trend .values").last).to_contain_text("over 50 ms")


def test_past_drill_shows_its_outage_its_report_and_its_replay(
    page: Page, cluster: LiveCluster
) -> None:
    name = "<b>50% & more"
    run = cluster.data / "drills" / f"99990131-092107-{name}"  # the newest
    write_report(replace(leader_kill(), name=name, warnings=("no message",)), run)

    page.get_by_role("link", name="Drills").click()
    row = page.get_by_role("row", name=name)
    expect(row).to_contain_text(re.compile(r"clients [\d.]+ m?s"))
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


def replay(page: Page, cluster: LiveCluster, report: Report) -> None:
    """Store a report, and open its replay."""
    run = f"20260131-092107-{report.name}"
    write_report(report, cluster.data / "drills" / run)
    page.evaluate("(run) => (location.hash = `#/replay?run=${run}`)", run)
    expect(page.get_by_role("heading", name=f"{report.name}, seed")).to_be_visible()


def test_replay_shows_the_votes_of_a_split_vote(page: Page, cluster: LiveCluster) -> None:
    replay(page, cluster, split_vote())
    page.get_by_label("Step", exact=True).press("End")

    steps, nodes = page.locator("#steps li"), page.get_by_label("Logs").locator("tr")
    expect(steps.filter(has_text="refuses")).to_have_text(
        [re.compile("n2refuses n3 Vote term 8$"), re.compile("n3refuses n2 Vote term 8$")]
    )
    expect(nodes.nth(1)).to_have_text("n2candidate, term 8, voted for n2")
    expect(nodes.nth(2)).to_have_text("n3candidate, term 8, voted for n3")


@pytest.mark.long
def test_replay_of_a_drill_without_an_election_shows_the_leader(
    page: Page, cluster: LiveCluster
) -> None:
    file = cluster.home.directory / "calm.yaml"
    file.write_text("steps: [{kill: any-follower}, {start: down}]\n")
    leader, reports = cluster.leader, cluster.home.directory / "calm"
    # Each verdict has a replay, also that of a busy machine.
    cluster.home("drill", "run", str(file), "-c", cluster.name, "--report-dir", str(reports))
    (found,) = reports.glob("*/replay.json")

    page.get_by_role("link", name="Replay").click()
    page.get_by_label("A replay").set_input_files(found)

    expect(page.locator(".ring [data-role=leader] .name")).to_have_text(leader)
    expect(page.locator(".ring [data-role=follower]")).to_have_count(2)
