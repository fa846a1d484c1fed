"""`cleanup` deletes a sample, and `repair` deletes or edits a child."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.result import Failed
from conclave.tools.explore.model.waits import LEARN_QUIET_S
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.objects.children import Children
from conclave.tools.explore.objects.kinds import CLAIM
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.properties.cases import Case, is_named_in
from conclave.tools.explore.properties.commands import delete_command, patch_command
from conclave.tools.explore.properties.updates import is_metadata
from conclave.tools.explore.run.cases.reactions import Reactions
from conclave.tools.kube.errors import Refused


def delete_sample(run: Reactions, case: Case) -> Iterator[Observation]:
    """Yield what the deletion leaves."""

    def present(snapshot: Snapshot) -> Children:
        counts = Counter(map(run.titles(snapshot), snapshot.present))
        return {(title, ""): str(count) for title, count in counts.items()}

    sample = run.find(case.title)
    try:
        run.cluster.user.delete(sample.document)
    except Refused as error:
        yield replace(
            run.observe(), when="at its deletion", remark=Remark("rejected", error.message)
        )
        return
    wanted = dict.fromkeys((title, "") for title in (case.title, *case.own))
    seen = run.observe(wanted, present, most_s=LEARN_QUIET_S if case.peers else None)
    commands = [delete_command(sample)]
    if case.peers and seen.wrong and not seen.panic:
        commands += _delete_peers(run, case)
        seen = run.observe(wanted, present)
    if terminating := [each for each in seen.wrong if each.object == case.title]:
        when, seen = "after it is deleted", replace(seen, wrong=terminating)
    else:
        when = f"after {case.title} is deleted"
    snapshot = run.cluster.store.snapshot()
    title_of = run.titles(snapshot)
    kept = [
        title_of(each)
        for each in snapshot.present
        if title_of(each) in case.others or (each.kind == CLAIM and is_named_in(sample, each))
    ]
    remark = Remark("remains", ", ".join(first_few(sorted(kept)))) if kept else None
    yield replace(seen, when=when, commands=commands, remark=remark)


def _delete_peers(run: Reactions, case: Case) -> Iterator[str]:
    """Yield the command of each deletion. A controller may keep an object while others use it."""
    for title in reversed(case.peers):
        with suppress(Failed, Refused):  # it may have gone with the sample
            peer = run.find(title)
            run.cluster.user.delete(peer.document)
            yield delete_command(peer)


def damage_child(run: Reactions, case: Case) -> Iterator[Observation]:
    """Yield whether the child comes back, at the latest after a restart."""
    child, before, edit = run.find(case.title), run.children(), case.edit
    if edit:
        places = [(case.title, edit.field)]
        when, command = f"after its {edit.field} is edited", patch_command(child, edit.patch)
    else:
        places = [it for it in before if it[0] == case.title and not is_metadata(it)]
        when, command = "after it is deleted", delete_command(child)
    wanted = {place: before.get(place) for place in places}
    try:
        if edit:
            run.cluster.user.patch(child.document, edit.patch)
        else:
            run.cluster.user.delete(child.document)
    except Refused as error:
        yield replace(run.observe(), when=when, remark=Remark("rejected", error.message))
        return
    seen = run.observe(wanted)
    if seen.wrong and not (seen.panic or seen.endless):
        run.restart()
        later = run.observe(wanted, most_s=LEARN_QUIET_S)
        if not later.wrong:
            seen = replace(later, remark=Remark("restart", f"{seen.waited_s:.0f} s"))
        else:
            seen = replace(seen, wrong=later.wrong, panic=later.panic)
    is_kept = any(each.uid == child.uid for each in run.cluster.store.snapshot().present)
    if is_kept and not (edit or seen.wrong):
        seen = replace(seen, remark=Remark("rejected", "a finalizer keeps it"))
    yield replace(seen, when=when, commands=[command])
