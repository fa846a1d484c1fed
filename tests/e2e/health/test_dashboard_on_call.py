"""The dashboard as a person on call uses it: five nodes, in a window of 1280x720."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pyrage
import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from conclave.cluster.model.service_settings.settings import Check, ServiceSettings
from conclave.wording import format_duration, format_measured
from tests.e2e.conftest import ETCD_FLAGS, STABLE_LEADER, cluster_name
from tests.support.browser import misfits, running_browser, visit
from tests.support.conclave_process import ConclaveHome
from tests.support.etcd_cluster import EtcdCluster
from tests.support.home import at_home
from tests.support.live_cluster import DEADLINE_S, LiveCluster, running_cluster

pytestmark = pytest.mark.e2e

expect.set_options(timeout=1_000 * DEADLINE_S)
SCREEN = {"width": 1280, "height": 720}
LINE_PX_MAX = 35
RECORD_REPAIRS = """() => {
  const verdict = document.querySelector(".answer.repairs strong");
  window.verdicts = [];
  const observer = new MutationObserver(() => verdicts.push(verdict.textContent));
  observer.observe(verdict, {childList: true});
}"""
RECORD_CHART_LABELS = """
  window.labels = {};
  const fillText = CanvasRenderingContext2D.prototype.fillText;
  CanvasRenderingContext2D.prototype.fillText = function (text, x, y, room) {
    labels[text] = this.measureText(text).width <= room;
    fillText.apply(this, arguments);
  };"""
"""Whether each label on a canvas has the room that it needs."""
FORMATTED = """async ([name, values]) => values.map((await import("/format.js"))[name])"""
SHORT_NAMES = """async ([names, charsMax]) =>
  [...(await import("/format.js")).shortNames(names, charsMax).values()]"""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with running_browser() as running:
        yield running


@pytest.fixture(scope="module")
def shared(
    clusters: None, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LiveCluster]:
    directory = tmp_path_factory.mktemp("on-call")
    options = "--auto-repair", "--backup-every=1h", f"--backup-to={directory / 'backups'}"
    with running_cluster(directory, cluster_name(request), 5, *options, *STABLE_LEADER) as cluster:
        yield cluster


@pytest.fixture
def page(browser: Browser, cluster: LiveCluster) -> Iterator[Page]:
    with visit(browser, viewport=SCREEN) as guest:
        yield guest.open(cluster)


def answer(page: Page, title: str) -> Locator:
    return page.get_by_role("group", name=title, exact=True)


def expect_answer(page: Page, title: str, verdict: str | re.Pattern[str]) -> Locator:
    """All of it is on the first screen."""
    found = answer(page, title)
    expect(found.locator("strong")).to_have_text(verdict)
    page.mouse.move(0, 0)
    page.evaluate("scrollTo(0, 0)")
    expect(found).to_be_in_viewport(ratio=1)
    return found


def steps_of_health(home: ConclaveHome, name: str) -> set[str]:
    return set(re.findall(r"^  try: (.*)$", home("health", "-c", name).stdout, re.M))


def run(home: ConclaveHome, line: str) -> None:
    program, *words = shlex.split(line, comments=True)
    assert program == "conclave"
    home.done(*words)


def crash(cluster: LiveCluster, name: str) -> None:
    os.kill(cluster.pid(name), signal.SIGKILL)


def height(element: Locator) -> float:
    box = element.bounding_box()
    assert box is not None
    return box["height"]


def test_first_screen_says_whether_the_backups_are_current_and_verified(
    page: Page, cluster: LiveCluster
) -> None:
    expect_answer(page, "Health", "healthy, tolerates 2 failures")
    backups = expect_answer(page, "Backups", "current, not verified yet")
    cluster.home.done("kv", "put", "key", "value", "-c", cluster.name)
    expect(backups).to_contain_text(re.compile(r"Newest snapshot: .* ago, revision 1\."))
    expect(backups).to_contain_text(re.compile(r"Changes: saved up to revision 2, .* behind"))

    run(cluster.home, backups.locator("code:visible").inner_text())

    expect_answer(page, "Backups", "current and verified")
    assert misfits(page) == []


def test_failing_backups_show_their_error_and_its_next_step(
    page: Page, cluster: LiveCluster
) -> None:
    expect(answer(page, "Backups")).to_contain_text("Newest snapshot")
    directory = cluster.home.directory / "backups"
    away = directory.rename(directory.with_name("away"))
    directory.touch()
    try:
        cluster.home.done("kv", "put", "key", "unsaved", "-c", cluster.name)

        error = expect_answer(page, "Backups", re.compile("^failing")).locator("li").first

        def shows_the_status() -> bool:
            backups, text = cluster.status()["backups"], error.text_content() or ""
            return backups["error"] in text and text.endswith(f"try: {backups['hint']}")

        cluster.await_true(shows_the_status, "the error and the hint of the status")
    finally:
        directory.unlink()
        away.rename(directory)
    expect_answer(page, "Backups", re.compile("^current"))


def test_repair_is_told_while_it_waits_and_runs_and_after_a_reload(
    page: Page, cluster: LiveCluster
) -> None:
    name, follower = cluster.name, cluster.followers[0]
    expect_answer(page, "Repairs", "automatic, none pending")
    cluster.home.done("repair", "--pause", "-c", name)
    cluster.client.call("partition", groups=[[follower]])  # so that its start takes a while
    crash(cluster, follower)

    repairs = expect_answer(page, "Repairs", "paused")
    expect(repairs).to_contain_text(f"Cannot start {follower} yet: automatic repairs are paused")
    steps = [f"conclave start {follower} -c {name}", f"conclave repair --resume -c {name}"]
    expect(answer(page, "Health").locator("code:visible")).to_have_text(steps)
    assert steps_of_health(cluster.home, name) == {*steps}

    page.evaluate(RECORD_REPAIRS)
    run(cluster.home, repairs.locator("code:visible").inner_text())
    expect(repairs).to_contain_text(f"Starting {follower}, because {follower} is down")
    cluster.client.heal()
    expect_answer(page, "Repairs", "automatic, none pending")
    assert {"waiting", "running"} <= {*page.evaluate("verdicts")}

    page.reload()
    done = re.compile(rf"^\d\d:\d\d:\d\dStarted {follower} in .*, because {follower} is down: ")
    expect(repairs.locator("li", has_text="Started")).to_have_text(done)

    cluster.client.kill([follower])
    expect(repairs).to_contain_text(
        f"Will not start {follower}, because {follower} is down: it was"
    )
    cluster.client.start([follower])
    notes = cluster.client._get("/v1/summary")["repairs"]["notes"]
    assert [each["text"] for each in notes if each["text"].startswith("Will")] == []


@pytest.mark.long
def test_checksums_a_repair_that_was_given_up_and_a_restart_are_told(
    browser: Browser, tmp_path: Path
) -> None:
    key = pyrage.x25519.Identity.generate().to_public()
    options = "--backup-every=1h", f"--backup-to={tmp_path}/backups", f"--backup-encrypt-to={key}"
    with (
        running_cluster(tmp_path, "given-up", 3, "--auto-repair", *options) as cluster,
        visit(browser, viewport=SCREEN) as guest,
    ):
        page = guest.open(cluster)
        expect_answer(page, "Backups", "current, not verified yet")
        cluster.home("snapshot", "verify", "-c", cluster.name)
        expect_answer(page, "Backups", "current, only checksums verified")

        for name in ("n2", "n3"):
            crash(cluster, name)
            cluster.client.wait(f"node {name}=exited")
            shutil.rmtree(cluster.data / name)
        repairs = expect_answer(page, "Repairs", "waiting for a person")
        expect(repairs.locator("code:visible")).to_have_text("conclave recover -c given-up")
        cluster.client.wait("event repair.abandoned", timeout_ms=90_000)

        repairs = expect_answer(page, "Repairs", "given up, needs a person")
        expect(repairs.locator("code:visible")).to_have_text("conclave recover -c given-up")
        shown = answer(page, "Health").locator("code:visible").all_inner_texts()
        assert {*shown} == steps_of_health(cluster.home, cluster.name)

        cluster.home.done("recover", "--yes", "-c", cluster.name)
        cluster.down()
        cluster.up()
        expect(page.locator("#connection")).to_contain_text("leader")
        expect(repairs).to_contain_text("Gave up trying to repair the cluster")
        guest.forgive_failed_requests()


def test_node_is_isolated_by_one_click_and_rejoins_by_another(
    page: Page, cluster: LiveCluster
) -> None:
    one, other = cluster.followers[:2]

    page.get_by_role("button", name=f"Isolate {one}").click()

    expect(page.locator(f"table.nodes tr[data-key={one}] .state")).to_contain_text("isolated")
    expect(page.locator(f".ring .node[data-key={one}] .fault")).to_have_text("isolated")
    expect(page.locator(".faults")).to_contain_text(re.compile(f"faults: {one} isolated$"))
    expect(answer(page, "Health")).to_contain_text(f"{one} has had no confirmed contact")
    assert len(cluster.status()["faults"]) == 8
    assert misfits(page) == []

    page.get_by_role("button", name=f"Isolate {other}").click()
    expect(page.locator("button.fault")).to_have_count(2)
    page.get_by_role("button", name=f"Heal {one} isolated").click()
    expect(page.locator(".faults")).to_contain_text(re.compile(f"faults: {other} isolated$"))
    page.get_by_role("button", name=f"Heal {other} isolated").click()

    expect_answer(page, "Health", "healthy, tolerates 2 failures")
    assert cluster.status()["faults"] == []


def test_heal_ends_the_cause_and_the_banner_names_the_isolated_leader(
    page: Page, cluster: LiveCluster
) -> None:
    leader, main = cluster.leader, page.locator("main")
    page.get_by_role("button", name=f"Isolate {leader}").click()
    story = re.compile(rf"^{leader} cut off → n\d elected after .* → writes resume after ")
    expect(page.locator(".outage .story")).to_have_text(story)
    for part in (page.locator(".causes"), answer(page, "Health")):
        expect(part).to_contain_text(re.compile(f"conclave heal .*-c {cluster.name}"))
    assert "mtr" not in main.inner_text()

    page.get_by_role("button", name="Heal all faults").click()

    expect(page.locator(".faults")).to_contain_text("No active faults.")
    assert not re.search("blocks|conclave heal", main.inner_text())
    expect_answer(page, "Health", "healthy, tolerates 2 failures")
    expect(page.locator(".causes li[data-cause=network]")).to_have_count(0, timeout=1_000)


def test_tables_fit_with_faults_and_dead_nodes(page: Page, cluster: LiveCluster) -> None:
    slow, dead, paused = cluster.followers[:3]
    cluster.client.call("slow", nodes=[slow], fsync_ms=20, clock_ms=-2_000, clock_rate=0.9)
    cluster.client.call("link", ways=[f"{slow}-{dead}"], delay_ms=20, jitter_ms=10, loss=0.05)
    cluster.client.kill([dead])
    cluster.client.pause([paused])

    expect(page.locator(f"table.nodes tr[data-key={paused}]")).to_contain_text("unavailable")

    assert misfits(page) == []


def test_stack_trace_of_a_probe_takes_one_line_and_gets_no_false_cause(
    page: Page, cluster: LiveCluster
) -> None:
    name, broken = "orders-of-the-european-web-shop", cluster.home.directory / "broken"
    trace = " ".join(f"at com.example.Orders.step{n}(Orders.java:{n})" for n in range(35))
    program = f"import os, sys; sys.exit(os.path.exists({str(broken)!r}) and {trace!r})"
    probe = Check(command=(sys.executable, "-IS", "-c", program), every_ms=300)
    cluster.client.add_service(ServiceSettings(name=name, run=("sleep", "1000"), probe=probe))
    try:
        service, row = (page.locator("table.services tbody tr").nth(at) for at in (0, 1))
        expect(service.locator("td").nth(2)).to_have_text("ok")
        cluster.client.kill([cluster.followers[0]])
        broken.touch()

        expect(row.locator("summary")).to_be_visible()
        expect(page.locator(".outage .story")).to_have_text(
            f"{name} is still unavailable. The cause is not established."
        )
        assert height(row) < LINE_PX_MAX
        assert height(page.locator("ol.events li", has_text="service.unavailable")) < LINE_PX_MAX
        assert misfits(page) == []

        row.locator("summary").click()
        lasted = service.locator("td").nth(3)
        expect(lasted).not_to_have_text(lasted.inner_text())
        expect(row.locator("pre")).to_be_visible()
        expect(row.locator("pre")).to_contain_text(trace)
    finally:
        cluster.client.service_rm(name)


def test_commands_on_the_page_run(page: Page, cluster: LiveCluster) -> None:
    page.get_by_role("button", name="n2", exact=True).click()

    run(cluster.home, page.get_by_label("Node n2", exact=True).locator("code").inner_text())


@pytest.mark.parametrize(
    "permission",
    ["--no-allow-maintenance", pytest.param("--allow-maintenance", marks=pytest.mark.long)],
)
def test_connected_members_have_readable_names_and_commands_that_work(
    clusters: None, browser: Browser, tmp_path: Path, permission: str
) -> None:
    hosts = [f"ip-10-0-{zone}-2{zone}" for zone in range(1, 6)]
    names = [f"{host}.ec2.internal" for host in hosts]
    flags = [*ETCD_FLAGS, "--election-timeout=2000"]
    (tmp_path / "home").mkdir()
    with (
        EtcdCluster(tmp_path, 5, flags, names=names) as etcd,
        at_home(tmp_path / "home") as home,
        visit(browser, viewport=SCREEN) as guest,
    ):
        home.done("connect", "prod", "--endpoints", ",".join(etcd.endpoints), permission)
        client, page = home.client("prod"), guest.page
        page.add_init_script(RECORD_CHART_LABELS)
        page.goto(client.call("dashboard")["url"])
        expect_answer(page, "Backups", "none scheduled")
        expect_answer(page, "Repairs", "automatic repair is off")
        leader = names.index(client.leader()["name"])
        stopped, successor = (leader + 1) % 5, (leader + 2) % 5
        etcd.kill(stopped)

        health = expect_answer(page, "Health", re.compile("^degraded"))
        expect(health.locator("code:visible")).to_contain_text(names[stopped])
        assert {*health.locator("code:visible").all_inner_texts()} == steps_of_health(home, "prod")
        expect(page.locator("table.nodes tbody th")).to_have_text(names)
        expect(page.locator(".ring .node .name")).to_have_text(hosts)
        expect(page.locator("table.links tbody th")).to_have_text(hosts)
        expect(page.locator("#connection")).to_have_text(f"prod: degraded, leader {hosts[leader]}")
        label = f"{hosts[leader]} → {hosts[successor]}"
        page.wait_for_function("(label) => labels[label]", arg=label)
        page.get_by_role("button", name=names[stopped], exact=True).click()
        expect(page.locator(".panel")).to_contain_text("has no log")
        assert misfits(page) == []

        buttons = page.locator(".verbs button:visible, .links button:visible, .faults :visible")
        if permission == "--allow-maintenance":
            expect(buttons).to_have_text(["Make leader"] * 5)
            page.get_by_role("button", name=f"Make leader {names[successor]}").click()
            expect(page.locator("#connection")).to_contain_text(hosts[successor])
        else:
            expect(buttons).to_have_count(0)
        text = page.locator("main").inner_text()
        lines = set(re.findall(r"conclave [^\n;]*? -c prod", text))
        assert {"conclave history -c prod", "conclave events -c prod"} <= lines
        for line in [*lines, answer(page, "Backups").locator("code").inner_text()]:
            run(home, line)
        expect_answer(page, "Backups", "current, not verified yet")

        for member in {*range(5)} - {stopped}:
            etcd.kill(member)
        expect(page.locator("#connection")).to_have_text("prod: unavailable, leader unknown")
        expect(page.locator(".headline")).to_contain_text("the leader and the quorum are unknown")
        guest.forgive_failed_requests()


@pytest.mark.long
def test_command_that_schedules_backups_runs(
    browser: Browser, fresh: Callable[..., LiveCluster]
) -> None:
    cluster = fresh(1)
    with visit(browser, viewport=SCREEN) as guest:
        backups = expect_answer(guest.open(cluster), "Backups", "none scheduled")

        run(cluster.home, backups.locator("code").inner_text())

        expect_answer(guest.page, "Backups", "current, not verified yet")
        guest.forgive_failed_requests()


@pytest.mark.long
def test_command_that_observes_a_connected_cluster_again_runs(
    browser: Browser, etcd: EtcdCluster, tmp_path: Path
) -> None:
    with at_home(tmp_path) as home, visit(browser, viewport=SCREEN) as guest:
        home.done("connect", "prod", "--endpoints", etcd.endpoints[0])
        guest.page.goto(home.client("prod").call("dashboard")["url"])
        expect_answer(guest.page, "Health", re.compile("^healthy"))
        home.done("down", "-c", "prod")
        expect(guest.page.locator(".contact")).to_contain_text("To observe it again")

        run(home, guest.page.locator(".contact code").inner_text())

        expect_answer(guest.page, "Health", re.compile("^healthy"))
        guest.forgive_failed_requests()


def test_times_are_written_as_in_the_terminal(page: Page) -> None:
    edges = [
        0,
        0.25,
        0.35,
        9.95,
        12.5,
        13.5,
        999.5,
        1_125,
        1_234,
        9_995,
        99_950,
        100_500,
        3_600_000,
    ]
    values = [*edges, *(1.37**power / 100 for power in range(80))]

    for name, in_terminal in (("measured", format_measured), ("duration", format_duration)):
        assert page.evaluate(FORMATTED, [name, values]) == [*map(in_terminal, values)]


def test_short_names_keep_what_differs(page: Page) -> None:
    examples = {
        "n1 etcd.a": "n1 etcd.a",
        "10.100.101.201 10.100.101.202": "…101.201 …101.202",
        "etcd.eu.example.com etcd.us.example.com": "etcd.eu.exa… etcd.us.exa…",
        "gke-prod-pool-1a2b-x7yz gke-prod-pool-1a2b-k9qa": "…1a2b-x7yz …1a2b-k9qa",
        "production-main-a-controller production-main-b-controller": "…ain-a-cont… …ain-b-cont…",
    }

    found = {each: " ".join(page.evaluate(SHORT_NAMES, [each.split(), 12])) for each in examples}

    assert found == examples
