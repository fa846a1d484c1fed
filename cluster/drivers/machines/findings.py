"""Turns the answers of a probe into the `Inspection` of a member, and what to remember. Pure."""

from __future__ import annotations

import re
from pathlib import PurePosixPath
from typing import Final

import msgspec

from conclave.cluster.drivers.last_seen import Seen
from conclave.cluster.drivers.machines.probe import Answers
from conclave.cluster.drivers.machines.setup import Setup
from conclave.cluster.engine.etcd_log import ids_in
from conclave.cluster.members.rules.inspection import Inspection, Store
from conclave.cluster.members.rules.releases import minor_of
from conclave.cluster.model.errors import ClusterError, Conflict
from conclave.cluster.model.hints import Hint, again, then
from conclave.cluster.process.attendant import NO_ANSWER
from conclave.wording import listed

RELEASE: Final = re.compile(r"(?<![\d.])3\.\d+\.\d+(?![\d.])")
WITHOUT_EXPERIMENTAL_FLAGS: Final = (3, 7)
FIX: Final = then("fix that on its machine", again())
UNDECLARED: Final = (
    "; if its next start differs from the last one, give the target file a 'settings' command "
    "that prints its flags"
)


class Findings:
    """One member at one moment. `hint` is for a mistake in the target file."""

    def __init__(
        self,
        name: str,
        answers: Answers,
        setup: Setup,
        seen: Seen | None,
        hint: Hint,
        *,
        serves: bool,
    ) -> None:
        is_whole = "log" in answers and "database" in answers
        self.is_in_use = serves and is_whole and answers.number("process") == 0
        """The member serves with this store, so this is where the store belongs."""
        self._name = name
        self._answers = answers
        self._setup = setup
        self._asked = setup.questions
        self._seen = seen
        self._hint = hint

    def inspection(self, expected_ids: tuple[int, int] | None) -> Inspection:
        answers, setup = self._answers, self._setup
        if (code := answers.number("process")) in (None, NO_ANSWER):
            return Inspection(error=self._wrong("its 'check' command cannot find out if it runs"))
        release = RELEASE.search(answers.first("version") or "")
        store_error = self._against_reading()
        return Inspection(
            is_running=code == 0,
            pid=answers.number("process", 1),
            store=None if store_error else self._store(expected_ids),
            store_error=store_error,
            forced_by=setup.forced_by,
            is_force_certain=setup.is_force_certain,
            runs_forced=setup.runs_forced,
            release=release[0] if release else None,
            defect=self._against_any_start(release[0] if release else None),
            present_store_defect=self._against_rights(answers.first("forbidden")),
            new_store_defect=self._against_new_store(),
        )

    def to_remember(self, place: str) -> Seen | None:
        """None = this look adds nothing to the last one."""
        answers, setup, seen = self._answers, self._setup, self._seen
        is_forced = any("force-new-cluster" in each for each in setup.lasting_flags)
        if not self.is_in_use:
            if seen is None or is_forced or not setup.is_known or answers.number("process") != 0:
                return None
            # A member without a quorum does not serve, but its process shows that the flag is gone.
            flags = tuple(each for each in seen.flags if "force-new-cluster" not in each)
            return msgspec.structs.replace(seen, flags=flags, script_had_force=False)
        had_force = seen is not None and seen.script_had_force
        return Seen(
            place=place,
            mount=answers.first("mount"),
            log_mount=answers.first("log_mount"),
            owner=answers.first("owner"),
            flags=setup.lasting_flags,
            script_had_force=is_forced and (had_force or "mentions_force" in answers),
        )

    @property
    def new_owner(self) -> str | None:
        """The owner of a new store, as UID:GID."""
        answers, earlier = self._answers, self._seen.owner if self._seen else None
        found = answers.first("account") or answers.first("owner")
        return found or earlier or answers.first("top_owner")

    # The store.

    def _against_reading(self) -> ClusterError | None:
        if self._asked.directory is None:
            return self._wrong("the target file needs its 'data_dir'")
        if lacking := {"od", "stat"}.intersection(self._answers.all("lacks")):
            return self._wrong(f"its machine lacks {listed(sorted(lacking))}")
        if "unreadable" in self._answers:
            return self._wrong(
                f"its commands may not read {self._asked.directory}; try 'sudo: true'"
            )
        return None

    def _store(self, expected_ids: tuple[int, int] | None) -> Store:
        answers, asked = self._answers, self._asked
        assert asked.directory is not None
        ids, new_ids, missing = self._ids("log"), self._ids("new_log"), self._missing_mount()
        is_known = self._setup.is_known or self._seen is not None
        marks = self._seen if self._seen and not self.is_in_use else Seen()
        is_mount_point = answers.first("mount") in (asked.directory, f"{asked.directory}/member")
        return Store(
            directory=asked.directory,
            has_log="log" in answers,
            has_database="database" in answers,
            has_snapshot="snapshot" in answers,
            ids=ids,
            is_apart=ids is not None and ids[1] == marks.apart_id,
            is_left_behind=ids is not None and ids[1] == marks.absent_id,
            expected_ids=expected_ids,
            new_member_id=new_ids[1] if new_ids else None,
            is_place_confirmed=self._seen is not None or is_mount_point or "other_files" in answers,
            is_log_place_known=is_known and ("log" in answers or "usual_log" not in answers),
            log_directory=asked.log_directory,
            missing_mount=missing,
            is_mount_given_up=missing in answers.all("no_mount_point"),
            is_held_open="held_open" in answers,
            size_bytes=1024 * (answers.number("used") or 0),
            free_bytes=1024 * (answers.number("free") or 0),
        )

    def _ids(self, word: str) -> tuple[int, int] | None:
        ids = ids_in(bytes.fromhex(self._answers.first(word) or ""))
        return ids if all(ids) else None

    def _missing_mount(self) -> str | None:
        if self.is_in_use:
            return None
        answers, seen = self._answers, self._seen
        expected = [("mount", seen.mount), ("log_mount", seen.log_mount)] if seen else []
        if (real := answers.first("real")) and not (seen and "database" in answers):
            above = (each for each in answers.all("fstab") if _is_within(real, each))
            expected.append(("mount", max(above, key=len, default=None)))
        for word, mount in expected:
            if mount and (present := answers.first(word)) and not _is_within(present, mount):
                return mount
        return None

    # What a start needs.

    def _against_any_start(self, release: str | None) -> ClusterError | None:
        if "other_directory" in self._answers and not self._setup.defect:
            named, given = self._asked.configured_directory, self._asked.directory
            return self._wrong(f"its configuration has the data directory {named}, not {given}")
        reason = self._setup.defect or self._against_files() or self._against_flags(release)
        return self._unfit(reason) if reason else None

    def _against_files(self) -> str | None:
        answers, asked = self._answers, self._asked
        if asked.account and "no_account" in answers:
            return f"the account {asked.account.user} does not exist"
        if "no_program" in answers:
            return f"its program {asked.program} is missing, or not executable"
        if "no_version" in answers and "script" not in answers:
            return f"its 'version' command fails: {answers.first('version') or 'no output'}"
        if problem := answers.first("bad_flag"):
            return f"etcd would refuse its command line: {problem}"
        if self._setup.is_prepared:
            return None
        if missing := answers.first("missing"):
            return f"{missing} is missing, or empty"
        if key := answers.first("wrong_key"):
            return f"{key} is not the key of its certificate"
        if asked.account and (protected := answers.first("protected")):
            return f"the account {asked.account.user} may not read {protected}"
        return None

    def _against_flags(self, release: str | None) -> str | None:
        """Source: etcd's upgrade guide for 3.7."""
        setup = self._setup
        if not setup.is_declared or minor_of(release or "") < WITHOUT_EXPERIMENTAL_FLAGS:
            return None
        flags = (each.partition("=")[0] for each in setup.arguments if each.startswith("-"))
        gone = [each for each in flags if each.lstrip("-").startswith("experimental-")]
        return f"etcd {release} no longer has {listed(gone)}" if gone else None

    def _against_rights(self, path: str | None) -> ClusterError | None:
        if path is None or self._asked.account is None or self._setup.is_prepared:
            return None
        return self._unfit(f"the account {self._asked.account.user} may not write to {path}")

    def _against_new_store(self) -> ClusterError | None:
        """A bare data directory gets the owner of the new store. Any other keeps its own."""
        answers, directory = self._answers, self._asked.directory
        if lacking := answers.all("lacks"):
            return self._wrong(f"its machine lacks {listed(lacking)}")
        is_mine = answers.first("me") in ("0", (self.new_owner or "").partition(":")[0])
        if "unwritable" in answers or not is_mine:
            return self._wrong(
                f"its commands may not write to {directory} as its owner; try 'sudo: true', unless "
                "the disk is read-only"
            )
        if "bare" not in answers:
            return self._against_rights(
                directory if directory in answers.all("forbidden") else None
            )
        closed = answers.first("closed")
        return self._against_rights(None if closed == directory else closed)

    def _unfit(self, reason: str) -> ClusterError:
        hint = FIX if self._setup.is_declared else Hint(FIX, UNDECLARED)
        return Conflict(f"{self._name} could not start: {reason}", hint=hint)

    def _wrong(self, reason: str) -> ClusterError:
        return Conflict(f"cannot act on {self._name}: {reason}", hint=self._hint)


def _is_within(path: str, directory: str) -> bool:
    return directory.startswith("/") and PurePosixPath(path).is_relative_to(directory)
