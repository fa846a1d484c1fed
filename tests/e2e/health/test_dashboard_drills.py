"""The dashboard's drills and their replay in a real browser."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from conclave.tools.drill.report.replay import NodeState, Replay, Step, encode
from tests.support.browser import running_browser, visit
from tests.support.live_cluster import DEADLINE_S, LiveCluster

pytestmark = pytest.mark.e2e

expect.set_options(timeout=1_000 * DEADLINE_S)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with running_browser() as running:
        yield running


@pytest.fixture
def page(browser: Browser, cluster: LiveCluster) -> Iterator[Page]:
    with visit(browser) as guest:
        yield guest.open(cluster)


def test_drill_of_a_later_folder_runs_and_stops_with_its_report(
    page: Page, cluster: LiveCluster
) -> None:
    cluster.home.done("dashboard", "--no-open", "-c", cluster.name)
    folder, run = cluster.home.directory / "drills", page.locator("#run")
    choice, state = page.get_by_label("Drill", exact=True), run.get_by_role("status")
    page.get_by_role("link", name="Drills").click()
    expect(run).to_contain_text(str(folder))

    folder.mkdir()
    (folder / "mine.yaml").write_text("steps: heal\n")
    choice.select_option("mine")
    slow_end = "always: [{exec: 'until test -e undone; do sleep 0.05; done'}]"
    (folder / "mine.yaml").write_text(f"title: <i>Mine</i>\nsteps: [{{sleep: 1h}}]\n{slow_end}\n")
    expect(run).to_contain_text("<i>Mine</i>")
    page.get_by_role("button", name="Run").click()
    expect(run.locator("pre")).to_contain_text(re.compile("mine .*steady", re.DOTALL))
    expect(run.locator(".ring")).to_be_visible()

    page.get_by_role("button", name="Stop").dblclick()
    expect(state).to_contain_text("mine.yaml is stopping")
    (cluster.home.directory / "undone").touch()

    expect(state).to_contain_text("mine.yaml stopped")
    expect(run).not_to_contain_text("exit code")
    expect(page.locator("#reports")).not_to_contain_text("own cluster")
    with page.context.expect_page() as opened:
        page.get_by_role("button", name="Open the report").click()
    expect(opened.value).to_have_title(re.compile("mine"))
    (folder / "mine.yaml").unlink()
    expect(choice).not_to_contain_text("mine")


def test_drill_with_its_own_cluster_does_not_show_this_one(
    page: Page, cluster: LiveCluster, tmp_path: Path
) -> None:
    (tmp_path / "apart.yaml").write_text("cluster: {nodes: 1}\nsteps: [{sleep: 1h}]\n")
    cluster.home.done("dashboard", "--no-open", "--drills", str(tmp_path), "-c", cluster.name)
    run, choice = page.locator("#run"), page.get_by_label("Drill", exact=True)
    notice = run.get_by_text("This drill starts its own temporary cluster")
    page.get_by_role("link", name="Drills").click()
    choice.select_option("ring-partition")
    expect(notice).to_be_visible()

    choice.select_option("apart")
    page.get_by_role("button", name="Run").click()
    expect(run.locator("pre")).to_contain_text(re.compile("apart .*steady", re.DOTALL))
    choice.select_option("leader-kill")

    expect(notice).to_be_visible()
    expect(run.locator(".ring")).to_be_hidden()
    page.get_by_role("button", name="Stop").click()
    expect(run.get_by_role("status")).to_contain_text(re.compile("On its own cluster, .* stopped"))
    expect(page.get_by_role("row", name="apart")).to_contain_text("on its own cluster")
    expect(run.locator(".ring")).to_be_visible()


def test_next_election_visits_each_election_once(page: Page, tmp_path: Path) -> None:
    changes = [
        ("n1", "leader", 1, ""),
        ("n2", "follower", 1, ""),
        ("n3", "follower", 1, ""),
        ("n3", "candidate", 1, "a pre-vote that fails"),
        ("n3", "follower", 1, ""),
        ("n2", "candidate", None, "the first election"),
        ("n2", "candidate", 1, ""),
        ("n3", "candidate", 1, ""),
        ("n2", "candidate", 2, ""),
        ("n3", "candidate", 2, "a split vote"),
        ("n3", "candidate", 2, "the second election"),
        ("n3", "candidate", 3, ""),
        ("n3", "leader", 3, ""),
        ("n3", "paused", None, ""),
        ("n3", "leader", 3, "no election"),
        ("n1", "leader", 4, "an election without recorded votes"),
        ("n3", "follower", 4, "the end"),
    ]
    steps = [
        Step(at_ms=at, text=text, node=node, state=NodeState(role=role, term=term))
        for at, (node, role, term, text) in enumerate(changes)
    ]
    file = tmp_path / "replay.json"
    file.write_bytes(encode(Replay(title="", nodes=("n1", "n2", "n3"), steps=steps, messages=[])))
    page.get_by_role("link", name="Replay", exact=True).click()
    page.get_by_label("A replay").set_input_files(file)
    skip = page.get_by_role("button", name="Next election")

    for text in ("the first election", "the second election", "an election without recorded"):
        skip.click()
        expect(page.locator("#steps [aria-current]")).to_contain_text(text)

    expect(skip).to_be_disabled()
