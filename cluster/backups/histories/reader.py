"""Reads the state that `choice` has chosen. Only reading shows that a file is damaged, so the
choice is repeated without that file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from errno import EIO, ENOENT
from math import inf
from pathlib import Path
from typing import Final

from conclave.cluster.backups import lineage
from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.changes.layout import Batch, ChangeFile, ms_of
from conclave.cluster.backups.changes.replay import Doubt, Mismatch, Replay, Until
from conclave.cluster.backups.destination.encryption import Identity, NoKey
from conclave.cluster.backups.histories import survey
from conclave.cluster.backups.histories.choice import (
    Asked,
    Holdings,
    Plan,
    candidates_near,
    choose,
)
from conclave.cluster.backups.histories.history import History, Span
from conclave.cluster.backups.histories.unread import unread_in
from conclave.cluster.backups.label import Backup
from conclave.cluster.backups.shortfall import Shortfall
from conclave.cluster.backups.snapshots.contents import contents_of
from conclave.cluster.model.backup import BackupState, Candidate
from conclave.cluster.model.errors import NotExact
from conclave.cluster.times.lookup import Moment, Nearby, time_text
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_file import SnapshotFile

CHECKED_BYTES_MAX: Final = 32 << 20
"""The files of a smaller candidate are read before it is offered. A refusal has to be fast."""
NEAREST_WHOLE: Final = "the nearest state whose leases and users are known"


def facts_of(plan: Plan, replay: Replay) -> BackupState:
    """The document of a state that was read."""
    label = plan.span.snapshot.label
    time_ms = replay.time_ms or (ms_of(label.time) if plan.revision == label.revision else None)
    return {
        "path": plan.span.snapshot.path,
        "history": plan.history.id,
        "revision": plan.revision,
        "changes": max(0, plan.revision - label.revision),
        "time": time_text(time_ms / 1e3) if time_ms else None,
    }


class Reader:
    """The backups with one cluster's name. All methods may raise `OSError` and `NoKey`."""

    def __init__(
        self,
        archive: Archive,
        backups: Sequence[Backup],
        shortfall: Shortfall | None,
        identity: Identity,
        directory: Path,
    ) -> None:
        """`directory` is for temporary files."""
        self.archive, self._identity, self._directory = archive, identity, directory
        self.holdings = Holdings(archive.destination.location, [], shortfall)
        self.is_outdated = False
        """A file of the list is gone. Retention may have deleted it for a newer one."""
        self._histories = survey.histories_in(archive, backups)
        self.holdings.lines = survey.lines_of(self._histories, self._continues)
        self.holdings.unread = unread_in(archive, backups[0].label.cluster, self._histories)

    def read(self, asked: Asked, *, keys_only: bool = True) -> tuple[Plan, SnapshotFile, Replay]:
        """The state of a request. Raises like `choose`.

        Args:
            keys_only: a candidate may have a `Doubt`.
        """
        damaged = self.holdings.damaged
        if asked.moment is not None:
            self._look_up(asked.moment)
        while True:  # each round finds one more damaged file
            known = len(damaged)
            try:
                plan = choose(self.holdings, asked)
            except NotExact as error:
                checked = self._checked(error.data["candidates"], asked, keys_only)
                if len(damaged) == known:
                    if not checked:
                        raise
                    raise NotExact.among(error.message, error.data["cause"], checked) from None
                continue
            if found := self._replayed(plan):
                # A longer file may have replaced the last one meanwhile.
                return plan._replace(revision=found[1].revision), *found
            assert len(damaged) > known

    def refusal_of(self, plan: Plan, what: str, doubt: Doubt) -> NotExact:
        """For a state whose keys are known, but not its leases or users."""
        what = f"the backups in {self.holdings.location} cannot give exactly {what}"
        return NotExact.among(what, doubt.reason, self._without(doubt, plan))

    def _without(self, doubt: Doubt, plan: Plan) -> list[Candidate]:
        """The nearest states that do not have the doubt of a plan."""
        snapshots = (each.label.revision for each in plan.history.snapshots)
        later = next((each for each in snapshots if each > plan.revision), None)
        nearby = {later: "the first later snapshot", doubt.revision: NEAREST_WHOLE}
        revisions = (Nearby(each, text) for each, text in nearby.items() if each)
        return candidates_near(self.holdings, plan.history, revisions)

    def _look_up(self, moment: Moment) -> None:
        def batches(file: ChangeFile) -> Iterator[Batch]:
            with suppress(Mismatch):
                yield from self._batches(file)

        for history in self._histories:
            for name in history.recordings:
                if found := survey.look_up(history, name, moment, batches):
                    self.holdings.times[name] = found

    def _checked(self, offered: list[Candidate], asked: Asked, keys_only: bool) -> list[Candidate]:
        """Read the small candidates, up to a damaged file, and replace those with a doubt."""
        found: dict[tuple[str | None, int], Candidate] = {}
        for each in offered:
            plan = choose(self.holdings, Asked(each["revision"], None, each["history"], asked.home))
            files = [file for file in plan.span.files if file.after < plan.revision]
            size_bytes = plan.span.snapshot.label.size_bytes + sum(e.size_bytes for e in files)
            instead = [each]
            with suppress(NoKey):
                if size_bytes <= CHECKED_BYTES_MAX:
                    if (replayed := self._replayed(plan)) is None:
                        break
                    if (doubt := replayed[1].doubt) and not keys_only:
                        instead = self._without(doubt, plan)
            for one in instead:
                found.setdefault((one["history"], one["revision"]), one)
        return [*found.values()]

    def _replayed(self, plan: Plan) -> tuple[SnapshotFile, Replay] | None:
        """None = a file is damaged. It is then among those of the holdings."""
        span, time_s = plan.span, plan.exact.time_s if plan.exact else None
        until = Until() if plan.is_newest else Until(plan.revision, time_s or inf)
        read: list[ChangeFile] = []

        def batches() -> Iterator[Batch]:
            for file in span.files:
                read.append(file)
                yield from self._batches(file)

        try:
            replay = Replay(self._snapshot(span), batches(), until)
            snapshot = replay.write(self._directory)
        except ConfigError as error:
            self.holdings.damaged[span.snapshot.label.name] = str(error)
            return None
        if replay.mismatch or (read and replay.revision < plan.revision):
            text = f"{self.archive.path_of(read[-1].name)}: {replay.mismatch or 'it ends early'}"
            self.holdings.damaged.setdefault(read[-1].name, text)
            return None
        return snapshot, replay

    def _snapshot(self, span: Span) -> SnapshotFile:
        try:
            return self.archive.snapshot(span.snapshot, self._identity, self._directory)
        except FileNotFoundError as error:
            self.is_outdated = True
            raise ConfigError(f"{span.snapshot.path} is gone") from error

    def _batches(self, file: ChangeFile) -> Iterator[Batch]:
        """Raises `Mismatch` if the file is damaged, unreadable or gone."""
        try:
            return self.archive.batches(file, self._identity)
        except ConfigError as error:
            text = str(error)
        except OSError as error:
            is_bad_disk = error.errno == EIO and self.archive.destination.path
            if error.errno != ENOENT and not is_bad_disk:
                raise  # the next attempt may read it
            self.is_outdated |= error.errno == ENOENT
            text = f"cannot read {self.archive.path_of(file.name)}: {error.strerror}"
        self.holdings.damaged[file.name] = text
        raise Mismatch(text)

    def _continues(self, shorter: History, longer: History) -> bool:
        """See `survey.Continues`. A file that cannot be read shows nothing."""
        known = dict(self.holdings.damaged)
        try:
            return self._compare(shorter, longer)
        except (ConfigError, NoKey):
            return False
        finally:
            self.holdings.damaged = known  # the state may not need those files

    def _compare(self, shorter: History, longer: History) -> bool:
        ends, spans = ([*each.spans(self.holdings.damaged)] for each in (shorter, longer))
        if not ends or not spans:
            return False
        end = ends[-1]
        having = [each for each in spans if each.first <= end.last <= each.last]
        if not having:  # retention has deleted the changes of that time
            later = next((e for e in spans if e.snapshot.label.revision > end.last), None)
            snapshots = later and (self._snapshot(end), self._snapshot(later))
            return bool(snapshots and not lineage.reason_to_keep(*snapshots))
        base = min(having, key=lambda each: abs(each.snapshot.label.revision - end.last))
        states = [
            self._replayed(Plan(e, span, end.last)) for e, span in ((shorter, end), (longer, base))
        ]
        contents = [contents_of(each[0]) for each in states if each]
        return len(contents) == 2 and contents[0] == contents[1]
