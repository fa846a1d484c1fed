"""A newcomer types the commands of each page, from top to bottom, and sees what the page shows."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.control_plane import needs
from tests.support.guide import (
    IN_OWN_NETWORK,
    NO_TEST_HAS,
    ROOT,
    lacking,
    newcomer_in,
    search_path,
    typed_commands,
)

OWN_TESTS = {"containers", "real-clusters"}
"""Pages that need containers or other hosts. Each is typed by a file of its own."""
PAGES = [
    page
    for page in (
        ROOT / "README.md",
        ROOT / "docs/install.md",
        *sorted(ROOT.glob("docs/guide/*.md")),
        ROOT / "docs/reference/searches.md",
    )
    if page.stem not in OWN_TESTS and any(typed_commands(page.read_text()))
]
ALONE = {"README", "disasters", "drills", "explore", "scripts", "services"}
"""They have a drill with full load, a service's outages, a heartbeat limit, or a whole search."""
PAGE_NEEDS = {
    "explore-kubernetes": "kube-controller-manager",
    "kubernetes": "kube-apiserver",
    "kubernetes-drills": "kube-controller-manager",
}


def test_page_that_types_commands_of_kubernetes_says_that_it_needs_it() -> None:
    using = {
        page.stem
        for page in PAGES
        for typed in typed_commands(page.read_text())
        if re.search("kube|helm|kopf", " ".join([typed.command, *typed.needs]))
        and not NO_TEST_HAS.keys() & typed.needs
    }

    assert using == PAGE_NEEDS.keys()


def marks_of(page: Path) -> list[pytest.MarkDecorator]:
    marks = [pytest.mark.quiet] if page.stem in ALONE else []
    return [*marks, needs(PAGE_NEEDS[page.stem])] if page.stem in PAGE_NEEDS else marks


@pytest.mark.e2e
@pytest.mark.parametrize("page", [pytest.param(p, marks=marks_of(p), id=p.stem) for p in PAGES])
def test_commands_of_a_page_do_what_it_shows(tmp_path: Path, page: Path) -> None:
    if subprocess.run([*IN_OWN_NETWORK, "true"], capture_output=True).returncode:
        pytest.skip("this machine allows no own network")

    with newcomer_in(tmp_path) as newcomer:
        trouble = newcomer.try_page(page.read_text())

    assert not trouble, "\n".join(trouble)
    left_out = [
        f"line {typed.line} needs {', '.join(missing)}"
        for typed in typed_commands(page.read_text())
        if (missing := lacking(typed, search_path())) and not NO_TEST_HAS.keys() & missing
    ]
    if left_out:
        pytest.skip(f"the other commands passed, but {'; '.join(left_out)}")


def test_only_the_known_guides_have_no_commands() -> None:
    untyped = {page.stem for page in ROOT.glob("docs/guide/*.md") if page not in PAGES}
    needs_hosts = {
        "external-repairs"
    }  # tests/e2e/connected/test_connect_kubeadm.py has its commands

    assert untyped - OWN_TESTS == {"races", "reading-a-report", "troubleshooting", *needs_hosts}


def test_guides_have_at_most_18_000_words() -> None:
    """Corner cases belong in the reference."""
    words = sum(len(page.read_text().split()) for page in ROOT.glob("docs/guide/*.md"))

    assert words <= 18_000
