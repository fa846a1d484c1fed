"""What a stand-in has done differently from a kubelet. It writes the report, and others read it."""

from __future__ import annotations

import sys
from pathlib import Path

import msgspec

from conclave.atomic_file import replacing, unique_draft
from conclave.cluster.model.document import StatusDocument
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.images import REPORT_PREFIX


def say(text: str) -> None:
    """Write a line into the program's log."""
    sys.stderr.write(f"conclave: {text}\n")


class Report(msgspec.Struct):
    """The report of one start. It is published only after the mounts and the network exist."""

    notes: list[str] = []
    hint: str | None = None
    """A likely cause if the program does not start, with the way out."""

    def note(self, text: str) -> None:
        """Add a sentence about a difference."""
        self.notes.append(text)

    def publish(self, subject: str, path: Path | None) -> None:
        """Write the sentences into the log, and into a file for `read_report`."""
        self.notes = [f"{subject}: {each}" for each in dict.fromkeys(self.notes)]
        for text in self.notes:
            say(text)
        if path is not None:
            draft = unique_draft(path)  # pods may share a report
            with replacing(path, mode=None, sync=False, draft=draft) as file:
                file.write(msgspec.json.encode(self))


def report_path(files: PlaneFiles, replica: str) -> Path:
    """Return the file with a replica's report. It outlives the process."""
    return files.stand_ins / f"{replica}.json"


def image_reports(status: StatusDocument) -> list[str]:
    """Return the names that `read_report` takes for the stand-ins of images."""
    paths = PlaneFiles(Path(status["directory"])).stand_ins.glob(f"{REPORT_PREFIX}*.json")
    return sorted(each.stem for each in paths)


def read_report(status: StatusDocument, *replicas: str) -> Report:
    """Return the reports of these replicas as one. A service that is no stand-in has none."""
    files, found = PlaneFiles(Path(status["directory"])), Report()
    for path in (report_path(files, each) for each in replicas):
        if path.exists():
            report = msgspec.json.decode(path.read_bytes(), type=Report)
            found.notes += [each for each in report.notes if each not in found.notes]
            found.hint = found.hint or report.hint
    return found
