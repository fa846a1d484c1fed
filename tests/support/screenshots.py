"""The pictures of the guides, taken of a real cluster at work: `make screenshots`."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, Page

from conclave.tools.settings.service_declaration import build_settings
from conclave.tools.terminal.top.app import Top
from tests.simulator.equipment import plan_of
from tests.simulator.pool import simulate
from tests.support.browser import Visit, running_browser
from tests.support.live_cluster import LiveCluster, running_cluster

FOLDER = Path(__file__).parents[2] / "docs" / "images"
CONCLAVE = [sys.executable, "-P", "-m", "conclave.tools.cli"]
SIZE = {"width": 1360, "height": 860}
SETTLE_MS = 1_500
SEED = 6_000_013
"""A run of the simulator."""


def main() -> None:
    FOLDER.mkdir(exist_ok=True)
    with (
        tempfile.TemporaryDirectory() as directory,
        running_cluster(Path(directory), "demo", 3, *options(Path(directory))) as cluster,
    ):
        load = fill(cluster)
        screen = asyncio.run(draw_top(cluster))
        with running_browser() as browser:
            take_top(browser, screen)
            guest = Visit(browser, viewport=SIZE)
            page = guest.open(cluster)
            take_cluster(page)
            load.kill()  # the drill has a load of its own
            load.wait()
            take_keys(page)
            take_replay(page, Path(directory))
            take_drill(page)
            guest.close()


def options(directory: Path) -> list[str]:
    return ["--auto-repair", "--backup-every=1h", f"--backup-to={directory / 'backups'}"]


def fill(cluster: LiveCluster) -> subprocess.Popen[bytes]:
    """Give the cluster a service, keys and a change of leader. Returns the running load."""
    page = "http://127.0.0.1:{port}/"
    program = f"{sys.executable} -m http.server {{port}} --bind 127.0.0.1"
    cluster.client.add_service(build_settings("orders", program, ready=page, probe=page))
    for number in range(3):
        value = f'{{"kind":"Pod","metadata":{{"name":"web-{number}"}}}}'
        cluster.home.done("kv", "put", f"/registry/pods/default/web-{number}", value, "-c", "demo")
    cluster.home.done("snapshot", "verify", "-c", "demo")
    bench = [*CONCLAVE, "bench", "-c", "demo", "--clients", "3", "--total", "0", "--for", "2m"]
    load = subprocess.Popen(bench, env=cluster.home.environment, stdout=subprocess.DEVNULL)
    idle = cluster.status()["commit"]
    cluster.await_true(lambda: cluster.status()["commit"] > idle + 100, "a load")
    leader = cluster.leader
    cluster.client.kill([leader], restart_after_ms=2_000)
    cluster.new_leader(leader)
    cluster.heal()
    return load


async def draw_top(cluster: LiveCluster) -> str:
    app = Top(cluster.client, refresh_ms=250, read_only=False)
    app.title = "conclave top"
    async with app.run_test(size=(80, 24)) as pilot:
        await pilot.pause(SETTLE_MS / 1e3)
        return app.export_screenshot()


def take_top(browser: Browser, screen: str) -> None:
    page = browser.new_page(viewport={"width": 1000, "height": 640})
    page.set_content(f"<style>body {{ margin: 0 }}</style>{screen}")
    page.screenshot(path=FOLDER / "top.png")
    page.close()


def take_cluster(page: Page) -> None:
    page.wait_for_timeout(20_000)  # for the charts to have something to show
    page.screenshot(path=FOLDER / "cluster.png")


def take_keys(page: Page) -> None:
    page.get_by_role("link", name="Keys").click()
    for folder in ("/", "registry/", "pods/", "default/"):
        page.locator("summary", has_text=folder).first.click()
    page.get_by_role("button", name="web-1").click()
    page.get_by_label("Allow changes").check()
    page.wait_for_timeout(SETTLE_MS)
    page.screenshot(path=FOLDER / "keys.png")


def take_drill(page: Page) -> None:
    page.get_by_role("link", name="Drills").click()
    page.get_by_label("Drill", exact=True).select_option("leader-kill")
    page.get_by_role("button", name="Run").click()
    outcome = page.get_by_text("leader-kill finished:").inner_text(timeout=120_000)
    if "passed" not in outcome:
        sys.exit(f"{outcome}; take the pictures on a quiet machine")
    page.wait_for_timeout(SETTLE_MS)
    page.evaluate("document.querySelector('#run pre').scrollTop = 0")
    page.screenshot(path=FOLDER / "drills.png")


def take_replay(page: Page, directory: Path) -> None:
    run = directory / "run.json"
    simulate(plan_of(SEED, 2_000, None), record=run)
    page.get_by_role("link", name="Replay", exact=True).first.click()
    page.get_by_label("A replay").set_input_files(run)
    slider = page.get_by_label("Step", exact=True)
    slider.evaluate(
        "(element, value) => { element.value = value }", str(moment_of(json.loads(run.read_text())))
    )
    slider.dispatch_event("input")
    page.screenshot(path=FOLDER / "replay.png")


def moment_of(replay: dict[str, Any]) -> float:
    """A moment just after an election, with as many messages in flight as possible."""

    def under_way(place: float) -> int:
        messages = replay["messages"]
        return sum(one["sent"] <= place < one.get("arrived", one["sent"]) for one in messages)

    elected = [at for at, step in enumerate(replay["steps"]) if "is leader" in step["text"]]
    return max((at + 0.5 for at in elected), key=under_way)


if __name__ == "__main__":
    main()
