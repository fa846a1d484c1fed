"""`cleanup`: the deletion of a sample completes, and leaves none of its own children."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.result import Failed
from conclave.tools.explore.model.waits import LEARN_QUIET_S, NO_WRITE_S
from conclave.tools.explore.objects.children import Children, titles_in
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.kinds import CLAIM
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.cases import Case, CleanObjects, is_named_in
from conclave.tools.explore.properties.commands import delete_command
from conclave.tools.explore.properties.desired import copy_of
from conclave.tools.explore.properties.kept import kept_after_deletion, remains, shared_with_copy
from conclave.tools.explore.properties.property import Actions, NotApplied, Property, Words


class Cleanup(Property):
    """Has a case for each sample."""

    name = "cleanup"
    cause = (
        "A deletion must complete, and leave no child. An owner reference deletes a child with its"
        " owner, so add one only if the child holds no data."
    )
    noun = "deletion"
    lacks = "no step creates a custom resource"

    def cases(self, clean: CleanObjects) -> Iterator[Case]:
        return (clean.case_of(self.name, each) for each in clean.samples)

    def act(self, run: Actions, case: Case) -> Iterator[Observation]:
        sample, before = run.find(case.title), run.snapshot()

        def leftovers(snapshot: Snapshot) -> Children:
            kept = kept_after_deletion(sample, before, snapshot)
            others = (each for each in snapshot.present if each not in kept)
            counts = Counter(map(run.titles(snapshot), others))
            return {(title, ""): str(count) for title, count in counts.items()}

        run.delete(sample)
        wanted = dict.fromkeys((title, "") for title in (case.title, *case.own))
        seen = run.observe(wanted, leftovers, most_s=LEARN_QUIET_S if case.peers else None)
        commands = [delete_command(sample)]
        if case.peers and seen.wrong and not seen.panic:
            commands += _delete_peers(run, case)
            earlier, seen = seen, run.observe(wanted, leftovers)
            seen = replace(seen, trouble=seen.trouble.after(earlier.trouble))
        remark = remains(_allowed_leftovers(run, case, sample))
        left = [each.object for each in seen.wrong]
        if left and case.title not in left and run.confirms:
            shared = _shared(run, case, left)
            seen = replace(seen, wrong=[each for each in seen.wrong if each.object not in shared])
        yield replace(seen, commands=commands, remark=remark)

    def check(self, case: Case, seen: Observation) -> Observation:
        seen = replace(seen, trouble=seen.trouble._replace(finished=""))  # it excuses no leftover
        if terminating := [each for each in seen.wrong if each.object == case.title]:
            return replace(seen, when="after it is deleted", wrong=terminating, reached=())
        # The order of the creations says nothing about that of the deletions. Only a controller
        # that has removed its finalizer has certainly finished.
        reached = case.own if case.title in seen.reached else ()
        return replace(seen, when=f"after {case.title} is deleted", reached=reached)

    def words(self, case: Case, seen: Observation, first: Difference) -> Words:
        state = "stays terminating" if first.object == case.title else "remains"
        return Words(state, [f"{first.object} still exists"])


def _delete_peers(run: Actions, case: Case) -> Iterator[str]:
    """Yield the command of each deletion. A controller may keep an object while others use it."""
    for title in reversed(case.peers):
        with suppress(Failed, NotApplied):  # it may have gone with the sample
            peer = run.find(title)
            run.delete(peer)
            yield delete_command(peer)


def _shared(run: Actions, case: Case, left: Sequence[str]) -> list[str]:
    """Create a copy of the deleted sample, and return the leftovers that are not its own."""
    assert case.sample is not None
    copy, before = copy_of(case.sample.first.document, "copy"), titles_in(run.children())
    try:
        run.create(copy)
    except NotApplied:
        return []
    run.await_silence(NO_WRITE_S)
    of_copy = titles_in(run.children()) - before - set(case.own)
    spec = json.dumps(copy)  # a child whose name is in the spec has the same name for the copy
    named_in_spec = (each for each in left if f'"{each.rpartition("/")[2]}"' in spec)
    return [] if any(named_in_spec) else shared_with_copy(case.own, left, of_copy)


def _allowed_leftovers(run: Actions, case: Case, sample: Stored) -> Iterator[str]:
    """Yield the titles for the note of a case that passes."""
    snapshot, children = run.snapshot(), {*case.own, *case.others}
    title_of = run.titles(snapshot)
    for each in snapshot.present:
        if title_of(each) in children or (each.kind == CLAIM and is_named_in(sample, each)):
            yield title_of(each)
