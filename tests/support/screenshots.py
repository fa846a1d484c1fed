"""The pictures of the README, taken of a real cluster at work: `make screenshots`."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, Page

from conclave.tools.service_declaration import build_settings
from conclave.tools.top.app import Top
from tests.simulator.equipment import plan_of
from tests.simulator.pool import simulate
from tests.support.browser import Visit, running_browser
from tests.support.live_cluster import LiveCluster, running_cluster

FOLDER = Path(__file__).parents[2] / "docs" / "images"
CONCLAVE = [sys.executable, "-P", "-m", "conclave.tools.cli"]
SIZE = {"width": 1280, "height": 860}
SETTLE_MS = 1_500
SEED = 6_000_003
"""A run of the simulator."""


def main() -> None:
    FOLDER.mkdir(exist_ok=True)
    with (
        tempfile.TemporaryDirectory() as directory,
        running_cluster(Path(directory), "demo") as cluster,
    ):
        fill(cluster)
        screen = asyncio.run(draw_top(cluster))
        with running_browser() as browser:
            take_top(browser, screen)
            guest = Visit(browser, viewport=SIZE)
            take_pages(guest.open(cluster), Path(directory))
            guest.close()


def fill(cluster: LiveCluster) -> None:
    page = "http://127.0.0.1:{port}/"
    program = f"{sys.executable} -m http.server {{port}} --bind 127.0.0.1"
    cluster.client.add_service(build_settings("orders", program, ready=page, probe=page))
    for number in range(3):
        value = f'{{"kind":"Pod","metadata":{{"name":"web-{number}"}}}}'
        cluster.home.done("kv", "put", f"/registry/pods/default/web-{number}", value, "-c", "demo")
    load = [*CONCLAVE, "bench", "-c", "demo", "--clients", "8", "--total", "0", "--for", "40s"]
    subprocess.Popen(load, env=cluster.home.environment, stdout=subprocess.DEVNULL)
    idle = cluster.status()["commit"]
    cluster.await_true(lambda: cluster.status()["commit"] > idle + 100, "a load")
    leader = cluster.leader
    cluster.client.kill([leader], restart_after_ms=2_000)
    cluster.new_leader(leader)
    cluster.heal()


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


def take_pages(page: Page, directory: Path) -> None:
    page.wait_for_timeout(20_000)  # for the charts to have something to show
    page.screenshot(path=FOLDER / "cluster.png")

    page.get_by_role("link", name="Keys").click()
    for folder in ("/", "registry/", "pods/", "default/"):
        page.locator("summary", has_text=folder).first.click()
    page.get_by_role("button", name="web-1").click()
    page.wait_for_timeout(SETTLE_MS)
    page.screenshot(path=FOLDER / "keys.png")

    page.get_by_role("link", name="Drills").click()
    page.get_by_label("Drill", exact=True).select_option("leader-kill")
    page.get_by_role("button", name="Run").click()
    page.get_by_text("leader-kill has ended").wait_for(timeout=120_000)
    page.wait_for_timeout(SETTLE_MS)
    page.evaluate("document.querySelector('#run pre').scrollTop = 0")
    page.screenshot(path=FOLDER / "drills.png")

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
