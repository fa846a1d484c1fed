"""Writes the page of a diagnosis. It replaces only an earlier one, or an empty file."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import Final

from conclave.atomic_file import replacing, unique_draft
from conclave.cluster.model.diagnosis import DIAGNOSIS_SCHEMA, DiagnosisDocument
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.tools.diagnosis.page import html_page
from conclave.tools.version import version_document

ENDING: Final = f"<code>{DIAGNOSIS_SCHEMA}</code>.</footer></body></html>\n".encode()
"""The last bytes of each page."""
OTHER: Final = "choose another file for the report"


def check_report(path: Path) -> None:
    """Check, before an observation, that its report can be written. This leaves no file.

    Raises:
        BadRequest: the file cannot be written.
        Conflict: it exists, and is not a report.
    """
    with _target(path) as target:
        TemporaryFile(dir=target.parent).close()


def write_report(path: Path, document: DiagnosisDocument) -> None:
    """Write the page atomically. The errors are those of `check_report`."""
    with (
        _target(path) as target,
        replacing(target, mode=None, sync=False, draft=unique_draft(target)) as file,
    ):
        file.write(html_page(document, version_document()).encode())


@contextmanager
def _target(path: Path) -> Iterator[Path]:
    """The file that the page may replace. Symbolic links are followed."""
    try:
        if path.exists() and not _is_replaceable(path):
            raise Conflict(f"{path} already exists, and is not a report of a diagnosis", hint=OTHER)
        yield Path(os.path.realpath(path))
    except OSError as error:
        raise BadRequest(f"cannot write {path}: {error.strerror}", hint=OTHER) from error


def _is_replaceable(path: Path) -> bool:
    if not path.is_file():
        return False
    with open(path, "r+b") as file:  # fails for a file that is write-protected
        file.seek(max(file.seek(0, os.SEEK_END) - len(ENDING), 0))
        return file.read() in (b"", ENDING)
