"""Which files the page of a diagnosis replaces."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from conclave.cluster.model.errors import Conflict
from conclave.tools.diagnosis.file import check_report, write_report
from conclave.tools.drill.view.page import html_page
from tests.support.diagnosis_document import diagnosis
from tests.support.drill_report import leader_kill


def test_check_leaves_no_file(tmp_path: Path) -> None:
    check_report(tmp_path / "page.html")

    assert list(tmp_path.iterdir()) == []


def test_empty_file_and_earlier_report_are_replaced_through_a_link(tmp_path: Path) -> None:
    page, link = tmp_path / "page.html", tmp_path / "link.html"
    page.touch()
    link.symlink_to(page)

    write_report(link, diagnosis(cluster="first"))
    write_report(link, diagnosis(cluster="second"))

    assert "Diagnosis of second" in page.read_text()
    assert link.is_symlink()
    assert set(tmp_path.iterdir()) == {page, link}


def test_report_of_a_drill_and_a_pipe_are_kept(tmp_path: Path) -> None:
    drill, pipe = tmp_path / "report.html", tmp_path / "pipe"
    drill.write_text(html_page(leader_kill()))
    os.mkfifo(pipe)

    for path in (drill, pipe):
        with pytest.raises(Conflict):
            write_report(path, diagnosis())

    assert drill.read_text() == html_page(leader_kill())
    assert pipe.is_fifo()
