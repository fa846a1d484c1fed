"""Restores keys in two steps: a plan that the user can confirm, and then exactly its writes.

with closing(KeyRestore(client, request, status)) as restore:
    show(restore.make_plan())
    show(restore.apply())
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from itertools import chain
from typing import Any, Final, cast

import msgspec

from conclave import progress
from conclave.cluster.backups.label import BACKUP_NAME
from conclave.cluster.backups.state import State
from conclave.cluster.client.interruption import add_response
from conclave.cluster.keys import backup_choice
from conclave.cluster.keys.objects import deletion, order
from conclave.cluster.keys.objects.collector import RESTART
from conclave.cluster.keys.objects.controller_manager import controller_manager_of
from conclave.cluster.keys.objects.fields import changed_fields, is_object, is_reconciled
from conclave.cluster.keys.objects.parent import NAMED_MAX
from conclave.cluster.keys.objects.review import Review
from conclave.cluster.keys.objects.selected import SelectionReview
from conclave.cluster.keys.plan import Keys, Plan, Tally, Write, key_of, listed
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import Compacted, History, Snapshot, Source
from conclave.cluster.keys.writer import (
    Limits,
    Writer,
    can_probe,
    is_out_of_space,
    operations_max,
)
from conclave.cluster.model.backup import LATEST
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    Degraded,
    Interrupted,
    OutcomeUnknown,
    PartlyDone,
)
from conclave.cluster.model.external import ETCDCTL
from conclave.cluster.model.hints import NOSPACE, Hint, again, command, joined, separated, then
from conclave.cluster.model.restored_keys import (
    OUTCOMES,
    WRITTEN,
    KindCount,
    ListedKey,
    RestoredKeys,
    RevisionAt,
)
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.client.ranges import is_transient
from conclave.wording import counted

OTHERS_WROTE: Final = (
    "other clients wrote during the restore, and the undo also takes back their changes to these "
    "keys; to list each key first, add --dry-run -v"
)
READ_AGAIN_S: Final = 2.0
"""The time after which restored objects are read again."""
WAIT_STEP_S: Final = 0.1


class KeyRestore:
    """One restore. Close it to free the plan."""

    def __init__(
        self,
        client: EtcdClient,
        request: Request,
        status: StatusDocument | None,
        at: RevisionAt | None = None,
        warnings: Sequence[str] = (),
        state: State | None = None,
        notes: Sequence[str] = (),
    ) -> None:
        """Prepare the restore. It reads nothing yet.

        Args:
            status: that of the cluster; None = the user has named the endpoints.
            at: the time from which the request's revision was derived.
            warnings: about the members, for the report.
            state: from scheduled backups. It replaces the request's source.
            notes: about the choice of the source, for the report.
        """
        self._warnings, self._state, self._source = list(warnings), state, request.snapshot
        if state is not None:
            self._warnings += state.warnings
            self._source, at = backup_choice.source_name(state), state.at
            is_scheduled = BACKUP_NAME.fullmatch(os.path.basename(state.facts["path"]))
            snapshot = request.snapshot or (LATEST if is_scheduled else state.facts["path"])
            source = {"snapshot": snapshot, "revision": state.facts["revision"]}
            request = msgspec.structs.replace(request, **source, history=state.facts["history"])
        client.keep_logged_in()  # a token may expire during a long restore
        self._request, self._status, self._at = request, status, at
        self._history = History(client, request)
        self._plan, self._limits = Plan(), Limits()
        self._planned_at = self._source_revision = self._transactions = 0
        self._has_probed = False
        self._began_s = time.monotonic()
        self._writer: Writer | None = None
        self._done = Tally()
        self._notes = [*notes, *(state.notes if state else ())]
        self._objects: SelectionReview | None = None
        """None = the request names keys."""
        self._manager = controller_manager_of(status)
        self._stops_manager = False
        self._danger: str | None = None
        """Why the user has to restart the controller manager."""
        self._kinds: list[KindCount] = []

    def close(self) -> None:
        self._plan.close()

    # The plan.

    def make_plan(self) -> RestoredKeys:
        """Compare the keys, and return the report of a dry run.

        Raises:
            BadRequest: a revision does not exist yet, the snapshot is unusable, or the source has
                none of the keys.
            Conflict: a revision has been compacted.
            ClientError: a read failed.
        """
        history = self._history
        built = self._state.snapshot if self._state else None
        snapshot = Snapshot(self._request, built) if self._request.snapshot else None
        if snapshot and self._request.selects_objects and not self._request.revision:
            self._seek_deletion(snapshot)
        request, newest = self._request, history.newest()
        self._planned_at = min(request.planned_at or newest, newest)
        self._source_revision = revision = request.revision or (snapshot.newest if snapshot else 0)
        self._check_revisions(snapshot)
        source = Source(snapshot or history, revision)
        if request.selects_objects:
            has_collector = self._manager is None
            self._objects = SelectionReview(history, request, source, has_collector=has_collector)
        objects = self._objects
        review = objects or Review(history, request, source)
        present = objects.present if objects else history.keys

        def is_alive(lease: int) -> bool:
            """Another cluster may have given the ID to another lease."""
            if objects:  # only Events have leases, and the review skips them
                return True
            ttl = history.granted_ttl(lease)
            return ttl > 0 and (snapshot is None or snapshot.lease_ttls.get(lease) == ttl)

        try:
            self._plan.compare(
                objects.wanted() if objects else self._wanted(snapshot or history, revision),
                present(self._planned_at),
                present(request.until) if request.until else None,
                delete_extras=request.delete_extras,
                is_alive=is_alive,
                is_alike=is_reconciled if objects else lambda *_: False,
                review=review.note,
            )
        except Compacted as error:
            self._explain(error)
            raise
        self._warnings += snapshot.warnings if snapshot else []
        self._finish(review)
        self._divide()
        self._name_fields()
        return self.report()

    def _seek_deletion(self, snapshot: Snapshot) -> None:
        if found := deletion.in_snapshot(self._request, snapshot):
            self._request = msgspec.structs.replace(self._request, revision=found.revision)
            self._notes += found.notes
            self._warnings += found.warnings

    def _finish(self, review: Review) -> None:
        """Apply a review to the plan. Raises `Conflict` if that leaves only refusals."""
        plan, objects = self._plan, self._objects
        review.finish()
        self._warnings += review.warnings
        if objects:
            self._kinds, self._notes = objects.kinds(), [*self._notes, *objects.notes]
        if review.omissions or (objects and objects.additions):
            plan.omit(review.omissions, objects.additions if objects else ())
        self._plan_for_collector(review)
        if (refusal := plan.left_out.first_refusal) and not plan.to_write.counts.total():
            refused = [each for each in plan.left_out.listed if each["outcome"] == "refused"]
            first, more = refused[0], plan.left_out.counts["refused"] - 1
            others = f"; {counted(more, 'other object')} cannot be restored either" if more else ""
            raise Conflict(
                f"cannot restore {_name(first)}: {first['reason']}{others}",
                hint=refusal.hint,
                data={"keys": refused},
            )

    def _plan_for_collector(self, review: Review) -> None:
        """The garbage collector has to forget that the restored owners were deleted."""
        if self._manager is None and review.endangered:
            first, more = _name(listed("created", review.endangered[0])), len(review.endangered) - 1
            others = f" and {counted(more, 'other object')}" if more else ""
            self._danger = (
                f"the garbage collector may remember an owner of {first}{others} as deleted, and "
                "would delete such an object with its other owner"
            )
            self._notes.append(
                "An object has several owners, so kube-controller-manager has to be restarted "
                "after the restore."
            )
        elif self._manager and self._manager.is_running:
            revives_owners = review.collector.revives_owners(review.omissions)
            self._stops_manager = revives_owners or bool(review.endangered)
        if self._stops_manager:
            self._notes.append(
                "The controller manager is stopped during the writes, so that its garbage "
                "collector forgets the deleted owners."
            )

    def _name_fields(self) -> None:
        """Add the fields to the changed keys that the report names."""
        named = {key_of(e): e for e in self._plan.to_write.listed if e["outcome"] == "changed"}
        for write in self._plan.writes if named else ():
            if entry := named.pop(write.key, None):
                entry.update(self._listed(write))
            if not named:
                return

    def _listed(self, write: Write) -> ListedKey:
        entry = listed(write.outcome, write.key)
        if write.outcome == "changed" and write.value and is_object(write.value):
            with suppress(Compacted):
                if present := self._history.get(write.key, self._planned_at):
                    entry["fields"] = changed_fields(present.value, write.value)
        return entry

    def _wanted(self, source: Snapshot | History, revision: int) -> Keys:
        """A source without the keys is a mistake, unless the request may delete them."""
        request, keys = self._request, source.keys(revision)
        if (first := next(keys, None)) is not None:
            return chain([first], keys)
        if request.delete_extras:
            return ()
        hint = Hint("check the key. ", request.source_advice())
        if next(self._history.keys(self._planned_at), None) is not None:
            hint = Hint(
                "choose a later source; or to delete what was created since, add --delete-extras"
            )
        elif not request.prefix and source.has_prefix(revision):
            hint = Hint(request.command(prefix=True), "  # other keys begin with it")
        place = f" of {request.snapshot}" if request.snapshot else ""
        raise BadRequest(f"no such key exists at revision {revision}{place}", hint=hint)

    def _check_revisions(self, snapshot: Snapshot | None) -> None:
        request = self._request
        if snapshot:
            snapshot.check(self._source_revision)
        revision = max(request.until, 0 if snapshot else request.revision)
        if revision > self._planned_at:
            raise BadRequest(
                f"revision {revision} does not exist yet: the latest is {self._planned_at}",
                hint="choose an earlier revision",
            )
        if not snapshot and 0 < request.until < request.revision:
            raise BadRequest(
                f"--until {request.until} is before revision {request.revision}",
                hint="to take back only the write of revision N, use --rev N-1 --until N",
            )

    def _explain(self, error: Compacted) -> None:
        request = self._request
        if error.revision == request.revision and not request.snapshot:
            from_file = request.command(snapshot="FILE", until=0)
            error.advice = Hint(from_file, "  # a snapshot that has the revision")
        elif error.revision == request.until:
            error.advice = Hint(request.command(until=0), "  # also takes back later changes")
        else:
            error.message += " while the keys were compared"
            error.advice = again()

    def _divide(self) -> None:
        """Find the limits, and the number of transactions."""
        if not self._plan.to_write.counts.total():
            return
        if self._status:  # the settings of an external etcd lack these flags
            limits, given = self._limits, self._status["settings"]
            limits.request_bytes = int(given.get("max-request-bytes") or limits.request_bytes)
            limits.operations = int(given.get("max-txn-ops") or limits.operations)
        if can_probe(self._history):
            self._probe()
        if self._objects:
            self._plan.arrange(self._objects.levels(self._limits))
        batches = chain.from_iterable(map(self._limits.batches, self._plan.levels.values()))
        self._transactions = sum(1 for _ in batches)

    def _probe(self) -> None:
        """Ask the server for its limit of operations, once."""
        if not self._has_probed and (first := next(self._plan.writes, None)):
            total = self._plan.to_write.counts.total()
            self._limits.operations = operations_max(self._history, first.key, total)
        self._has_probed = True

    def planned_keys(self) -> Iterator[ListedKey]:
        """All keys that the plan writes. A report names only the first ones."""
        return map(self._listed, self._plan.writes)

    # The writes.

    def apply(
        self, uninterrupted: Callable[[], AbstractContextManager[object]] = nullcontext
    ) -> RestoredKeys:
        """Send the writes of the plan. The data of each error is the report.

        Args:
            uninterrupted: surrounds each request, so that `report` is right after an interruption.

        Raises:
            PartlyDone: some keys were not written, or a controller has to be restarted.
            OutcomeUnknown: the cluster stopped responding during a transaction.
            ClusterError: no key was written.
        """
        self._began_s = time.monotonic()
        self._writer = writer = Writer(self._history, self._limits, self._done, self._planned_at)
        manager, objects = self._manager if self._stops_manager else None, self._objects
        try:
            self._probe()
            with manager.stopped() if manager else nullcontext():
                self._write_levels(writer, uninterrupted)
            lost = self._read_again(objects) if objects and self._transactions else None
        except (ClientError, ClusterError) as error:
            raise self._stopped_by(error) from error
        except (KeyboardInterrupt, SystemExit) as interruption:
            add_response(interruption, {"error": self._interrupted().document()})
            raise
        report = self.report()
        if rest := self._rest(report, lost):
            text, hint = rest
            if self._danger:
                text, hint = f"{text}; and {self._danger}", Hint(RESTART, "; then ", hint)
            raise PartlyDone(text, hint=hint, data={**report})
        if self._danger:
            raise PartlyDone(f"all is written, but {self._danger}", hint=RESTART, data={**report})
        return report

    def _write_levels(
        self, writer: Writer, uninterrupted: Callable[[], AbstractContextManager[object]]
    ) -> None:
        def send(steps: Iterator[None]) -> None:
            while True:
                with uninterrupted():
                    if next(steps, True):
                        return
                progress.report("writing the keys", self._done.counts.total(), total)

        total, objects, pause_s = self._plan.to_write.counts.total(), self._objects, 0.0
        for number, level in self._plan.levels.items():
            _wait(pause_s)
            if objects and number == order.NAMESPACE:  # the report has counted these already
                repeater = Writer(self._history, self._limits, Tally(), self._planned_at)
                send(repeater.steps(objects.cron_jobs_again()))
            before = self._done.counts.total()
            send(writer.steps(level))
            if objects:
                pause_s = objects.pause_s(number, self._done.counts.total() - before)

    def _rest(self, report: RestoredKeys, lost: str | None) -> tuple[str, Hint] | None:
        """The keys that are not as planned, and the next step; None = all are."""
        repeat = self._request.command()
        if lost:
            text = f"{lost} was restored, and is being deleted again"
            restart = "" if self._danger else "restart kube-controller-manager, "
            return text, Hint(
                f"restore its owner, {restart}or stop the program that deletes it; then ", repeat
            )
        if report["conflicts"]:
            text = f"{counted(report['conflicts'], 'key')} changed after the plan was made"
            return (
                f"{text}, and kept the new state",
                Hint(repeat, "  # plans to overwrite those changes"),
            )
        if report["too_large"]:
            text = f"the cluster refuses {counted(report['too_large'], 'key')} as too large"
            text += "; each write needs room for a guard against concurrent changes"
            return text, then("raise its --max-request-bytes", self.completion())
        if report["refused"]:
            text = f"{counted(report['refused'], 'object')} could not be restored"
            return text, then("follow the advice for each", repeat)
        return None

    def _read_again(self, objects: SelectionReview) -> str | None:
        """Warn of the objects that Kubernetes deletes at once, and name one that is a loss."""
        _wait(READ_AGAIN_S)
        try:
            gone = objects.deleted_again(self._plan.writes)
        except ClientError as error:
            self._warnings.append(f"the restored objects could not be read again: {error}")
            return None
        if gone:
            names = ", ".join(_name(listed("deleted", key)) for key in gone[:NAMED_MAX])
            count = counted(len(gone), "restored object")
            self._warnings.append(f"Kubernetes has deleted {count} again, such as {names}")
        parents = (str(each) for each in objects.selection.parents if each.key in gone)
        missed = (_name(listed("deleted", key)) for key in gone if objects.is_missed(key))
        return next(chain(parents, missed), None)

    def completion(self) -> Hint:
        """The command that sends the rest of this plan, and keeps the changes since."""
        return self._request.command(until=self._request.until or self._planned_at)

    def _completion_hint(self, report: RestoredKeys) -> Hint:
        """The next run does not know which steps this one has asked for."""
        steps = [RESTART] if self._danger else []
        steps += ["follow the advice for each refused object"] if report["refused"] else []
        return Hint("to complete it: ", then(*steps, self.completion()))

    def _interrupted(self) -> Interrupted:
        report = self.report()
        unknown = f", and {report['unknown']} may have been" if report["unknown"] else ""
        return Interrupted(
            f"interrupted: {report['remaining']} of the keys were not written{unknown}",
            hint=self._completion_hint(report),
            data={**report},
        )

    def _stopped_by(self, error: ClientError | ClusterError) -> ClusterError:
        report = self.report()
        written, total = sum(report[name] for name in WRITTEN), self._plan.to_write.counts.total()
        text = f"the restore stopped after {written} of {counted(total, 'key')}: {error}"
        data: dict[str, Any] = {**report}
        hint = self._completion_hint(report)
        if is_out_of_space(error):
            data["cause"], hint = NOSPACE, self._free_space_hint()
        elif str(error).endswith("permission denied"):
            hint = Hint(again(), ", with a --user that may write all of these keys")
        if report["unknown"]:
            text += f"; {report['unknown']} more may or may not have been written"
            return OutcomeUnknown(text, hint=hint, data=data)
        if written:
            return PartlyDone(text, hint=hint, data=data)
        is_outage = isinstance(error, ClientError) and is_transient(error)
        return (Degraded if is_outage else ClusterError)(text, hint=hint, data=data)

    def _free_space_hint(self) -> Hint:
        """The usual hint begins with a compaction, which would discard the revision to restore."""
        request, file = self._request, f"before-compaction-{self._planned_at}.db"
        connection = dict(request.connection)
        save = command("snapshot.save", file, **connection)
        restore = request.command(snapshot=request.snapshot or file, until=0)
        if not self._status:
            return then(save, f"{ETCDCTL} compact REVISION, defrag and alarm disarm", restore)
        return separated(
            " && ",
            save,
            command("compact", **connection),
            command("defrag", "running", **connection),
            command("alarm.disarm", **connection),
            restore,
        )

    # The report.

    def report(self) -> RestoredKeys:
        """What has been done so far. Before `apply`, what it would do."""
        plan, writer, at = self._plan, self._writer, self._at
        own = self._done if writer else plan.to_write
        counts = own.counts + plan.left_out.counts
        unknown = len(writer.unknown) if writer else 0
        transactions = writer.transactions if writer else self._transactions
        written = {key_of(each) for each in own.listed if each["outcome"] == "changed"}
        planned = {key: e for e in plan.to_write.listed if (key := key_of(e)) in written}
        report: dict[str, object] = {
            "dry_run": writer is None,
            "source_revision": self._source_revision,
            "snapshot": self._source or None,
            "history": self._request.history,
            "at": at,
            **{str(outcome): counts[outcome] for outcome in OUTCOMES},
            "unknown": unknown,
            "remaining": plan.to_write.counts.total() - own.counts.total() - unknown,
            "keys": [*(planned.get(key_of(e), e) for e in own.listed), *plan.left_out.listed],
            "namespace": self._request.namespace or None,
            "kinds": self._kinds,
            "notes": self._notes,
            "needs_restart": self._danger is not None,
            "transactions": transactions,
            "revision": writer.after if writer else self._planned_at,
            "undo": self._undo(writer) if writer else None,
            "advice": "" if self._transactions else self._advice(),
            "warnings": [*self._warnings, *(self._late_warnings(writer) if writer else ())],
            "ms": round((time.monotonic() - self._began_s) * 1e3, 3),
        }
        return cast("RestoredKeys", report)

    def _advice(self) -> str:
        advice = str(self._request.source_advice())
        if self._request.prefix or self._request.selects_objects:
            return advice
        return f"For all keys that begin with KEY, add --prefix. {advice}"

    def _undo(self, writer: Writer) -> str | None:
        """With `--until`, the command keeps all writes after the restore."""
        if not (writer.transactions or writer.unknown):
            return None
        creates = any(write.outcome == "created" for write in writer.unknown)
        of_keys = self._request.command(
            snapshot="",
            revision=writer.before,
            until=0 if writer.unknown else writer.after,
            delete_extras=creates or self._done.counts["created"] > 0,
        )
        if not (missing := self._objects.selection.missing if self._objects else []):
            return str(of_keys)
        # Kubernetes must run the finalizers.
        steps = [joined(("kubectl", "delete", missing[0].kind.lower(), *(e.name for e in missing)))]
        if self._done.counts.total() < self._plan.to_write.counts.total():
            steps.insert(0, str(self.completion()))
        if not self._request.namespace and len(self._request.kinds) > len(missing):
            steps.append(str(of_keys))
        return " && ".join(steps)

    def _late_warnings(self, writer: Writer) -> Iterator[str]:
        if self._transactions == 1 < writer.transactions:
            yield "the restore was not atomic, because the server refused a request of its size"
        if self._objects and self._objects.selection.missing:
            return
        if writer.unknown:
            yield "the undo also takes back later changes to these keys; read its plan first"
        elif writer.after - writer.before > writer.transactions:
            yield OTHERS_WROTE


def _wait(seconds: float) -> None:
    """Wait for Kubernetes' controllers. A worker notices an interruption when it reports."""
    for step in range(steps := round(seconds / WAIT_STEP_S)):
        progress.report("waiting for Kubernetes", step, steps)
        time.sleep(WAIT_STEP_S)


def _name(key: ListedKey) -> str:
    return key_of(key).decode(errors="backslashreplace")
