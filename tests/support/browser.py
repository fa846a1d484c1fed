"""A real browser on the dashboard of a real cluster.

A script error, a violation of the content policy or a failed request fails the test. A test that
expects one removes it from `complaints`.
"""

from __future__ import annotations

import shlex
import shutil
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from playwright.sync_api import Browser, ConsoleMessage, Page, sync_playwright

from tests.support import refusal
from tests.support.live_cluster import LiveCluster

PROGRAMS = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
"""The first needs half the CPU time of the others."""
PATIENCE_MS = 20_000
"""Only ends a hang."""
SIZE = {"width": 1280, "height": 900}
MISFITS = r"""() => {
  const found = [];
  for (const region of [document.documentElement, ...document.querySelectorAll(".scroll")]) {
    if (region.scrollWidth > region.clientWidth) found.push(`too wide: ${region.ariaLabel}`);
  }
  for (const place of document.querySelectorAll("th, td, .answer, .events .node, .outage")) {
    const box = place.getBoundingClientRect();
    if (place.tagName === "TH" && place.closest("table").checkVisibility() && !box.width) {
      found.push(`hidden: ${place.textContent}`);
    }
    const texts = document.createTreeWalker(place, NodeFilter.SHOW_TEXT);
    for (let text; (text = texts.nextNode()); ) {
      if (text.parentElement.closest("details")) continue;
      for (const word of text.data.matchAll(/\S{1,40}(?!\S)/g)) {
        if (/\S/.test(text.data[word.index - 1] ?? "")) continue; // a path may exceed any line
        const range = new Range();
        range.setStart(text, word.index);
        range.setEnd(text, word.index + word[0].length);
        const parts = [...range.getClientRects()];
        if (parts.some((part) => part.top !== parts[0].top)) found.push(`broken: ${word[0]}`);
        if (parts.some((part) => part.right > box.right + 1)) found.push(`overflows: ${word[0]}`);
      }
    }
  }
  const ring = document.querySelector(".ring").getBoundingClientRect();
  for (const node of document.querySelectorAll(".ring .node")) {
    const [shape, name] = [...node.children].map((part) => part.getBoundingClientRect());
    if (name.width > shape.width || shape.left < ring.left || shape.right > ring.right) {
      found.push(`overflows in the picture: ${node.dataset.key}`);
    }
  }
  return found;
}"""


def misfits(page: Page) -> list[str]:
    """What the view "Cluster" shows badly: tables that scroll sideways, hidden columns, and words
    that are broken or leave their place."""
    found: list[str] = page.evaluate(MISFITS)
    return found


def find_browser() -> str:
    """The program; without one the test is skipped."""
    for name in PROGRAMS:
        if path := shutil.which(name):
            return path
    pytest.skip(f"none of {', '.join(PROGRAMS)} is installed")


@contextmanager
def running_browser() -> Iterator[Browser]:
    found = find_browser()
    with TemporaryDirectory() as directory, sync_playwright() as playwright:
        program = _ignoring_networks(found, Path(directory)) if refusal.POSSIBLE else found
        # Its own sandbox takes rights that containers do not give; it sees nothing but our page.
        browser = playwright.chromium.launch(executable_path=program, chromium_sandbox=False)
        try:
            yield browser
        finally:
            browser.close()


def _ignoring_networks(program: str, directory: Path) -> Path:
    """Chromium aborts its requests when an address of the machine changes, and other tests make
    networks. Without a raw socket for netlink, it does not notice."""
    words = sys.executable, "-I", refusal.__file__, "EPERM", f"socket={socket.SOCK_RAW}", program
    script = directory / "browser"
    script.write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
    script.chmod(0o755)
    return script


class Visit:
    """One guest of the dashboard, with a profile of its own."""

    def __init__(self, browser: Browser, **options: Any) -> None:
        self.context = browser.new_context(**{"viewport": SIZE, **options})
        self.context.set_default_timeout(PATIENCE_MS)
        self.page: Page = self.context.new_page()
        self.complaints: list[str] = []
        self.page.on("console", self._hear)
        self.page.on("pageerror", lambda error: self.complaints.append(str(error)))

    def _hear(self, message: ConsoleMessage) -> None:
        if message.type in ("error", "warning"):
            self.complaints.append(message.text)

    def open(self, cluster: LiveCluster) -> Page:
        """Come by an invitation, and wait until the page shows the cluster."""
        self.page.goto(cluster.client.call("dashboard")["url"])
        self.page.get_by_text("is the leader in term").first.wait_for()
        return self.page

    def forgive_failed_requests(self) -> None:
        """For a test whose requests are refused, or get no response."""
        self.complaints[:] = [text for text in self.complaints if "Failed to load" not in text]

    def close(self) -> None:
        self.context.close()


@contextmanager
def visit(browser: Browser, **options: Any) -> Iterator[Visit]:
    guest = Visit(browser, **options)
    try:
        yield guest
        assert guest.complaints == []
    finally:
        guest.close()
