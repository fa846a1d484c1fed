"""The rule that chooses one state in a destination, and the periods that it can give."""

import pytest

from conclave.cluster.backups.changes.layout import ChangeFile, ms_of
from conclave.cluster.backups.histories.choice import Asked, Holdings, choose
from conclave.cluster.backups.histories.history import History
from conclave.cluster.backups.histories.periods import periods_of
from conclave.cluster.backups.label import Backup, Label
from conclave.cluster.backups.shortfall import Shortfall
from conclave.cluster.model.errors import BadRequest, NotExact
from conclave.cluster.times.lookup import Exact, Moment, Nearby, Unknown, time_text


def history(name, first, *ends, home="here", parent=None, after=(), skews=None, is_old=False):
    """A history whose revision N is written at the second N of its `name`, such as `aaaaaa-1`.

    It has a snapshot of the revision `first`, and a file of changes up to each of the `ends`.
    `after` are the histories that it has found, as they were then.
    """
    writer, sequence = name.split("-")
    recording = f"c-{writer}-19700101T000000Z-00000{sequence}"
    label = Label(
        name=f"{name}.db.gz",
        cluster="c",
        home=home,
        writer=writer,
        sequence=int(sequence),
        history=int(sequence),
        time=time_text(first),
        revision=first,
        compacted=first if parent else 0,
        keys=first - 1,
        size_bytes=1,
        sha256="",
        quorum=True,
        recording=recording,
        parent=None if is_old else parent,
        found=None if is_old else {each.id: (each.last_revision, each.ended_ms) for each in after},
    )
    spans = zip([first, *ends], ends, skews or [0] * len(ends), strict=False)
    files = [
        ChangeFile(n, last, 1000 * last, before, "0" * 16, False, recording, 1, skew_ms=skew)
        for n, (before, last, skew) in enumerate(spans, 1)
    ]
    return History([Backup(f"/b/{label.name}", label, 1)], {recording: files})


def files_of(history):
    return history.recordings[history.label.recording]


def result(*lines, shortfall=None, damaged=(), times=(), **asked):
    """The history and the revision, or those of each candidate in a list."""
    lines = [each if isinstance(each, tuple) else (each,) for each in lines]
    holdings = Holdings("/b", lines, shortfall, {each.name: "it is corrupt" for each in damaged})
    holdings.times = {each.label.recording: found for each, found in times}
    try:
        plan = choose(holdings, Asked(**asked))
    except NotExact as error:
        found = [(each["history"], each["revision"]) for each in error.data["candidates"]]
        for name, revision in found:
            assert (
                choose(holdings, Asked(revision, None, name, asked.get("home"))).revision
                == revision
            )
        return found
    return plan.history.id, plan.revision


PRODUCTION = history("aaaaaa-1", 1, 10, 20, 30)


def test_newest_state_ends_with_the_last_change():
    assert result(PRODUCTION) == ("aaaaaa-1", 30)


def test_state_behind_a_damaged_or_missing_file_is_refused():
    lacking = history("aaaaaa-1", 1, 10, 20, 30)
    middle = files_of(lacking).pop(1)

    assert result(lacking) == result(PRODUCTION, damaged=[middle]) == [(None, 10)]
    assert result(lacking, revision=25) == [(None, 10)]
    assert result(lacking, revision=7) == ("aaaaaa-1", 7)


def test_damaged_last_file_without_revisions_may_have_had_users():
    quiet = history("aaaaaa-1", 1, 10, 10)

    assert result(quiet, damaged=files_of(quiet)[-1:]) == [(None, 10)]


def test_newest_state_is_refused_if_the_cluster_has_gone_further():
    assert result(PRODUCTION, shortfall=Shortfall(None, 31, "aaaaaa")) == [(None, 30)]
    assert result(PRODUCTION, shortfall=Shortfall(None, 31, "bbbbbb")) == ("aaaaaa-1", 30)


def test_latest_is_refused_if_the_clusters_own_snapshots_are_all_gone():
    known = Shortfall(None, 110, "bbbbbb")

    assert result(PRODUCTION, shortfall=known, home="here", writer="bbbbbb") == [(None, 30)]


def test_history_without_an_intact_snapshot_leaves_the_others_as_candidates():
    restored = history("aaaaaa-2", 100, 110, parent="aaaaaa-1")

    assert result(PRODUCTION, restored, damaged=[restored.label]) == [("aaaaaa-1", 30)]


def test_furthest_recording_of_one_cluster_is_the_newest():
    second = history("bbbbbb-2", 15, 18, home="there")

    assert result((PRODUCTION, second)) == ("aaaaaa-1", 30)
    assert result((PRODUCTION, second), home="there") == ("aaaaaa-1", 30)


@pytest.mark.parametrize("name", ["aaaaaa-2", "bbbbbb-2"])
@pytest.mark.parametrize("is_old", [False, True])
def test_restored_cluster_follows_its_parent(name, is_old):
    restored = history(name, 100, 110, parent="aaaaaa-1", after=[PRODUCTION], is_old=is_old)

    assert result(PRODUCTION, restored) == (name, 110)
    assert result(PRODUCTION, restored, history="aaaaaa-1") == ("aaaaaa-1", 30)
    assert result(PRODUCTION, restored, revision=20) == ("aaaaaa-1", 20)


def test_rehearsal_competes_with_a_parent_that_has_gone_on():
    then = history("aaaaaa-1", 1, 10)
    rehearsal = history("bbbbbb-2", 100, 110, home="there", parent="aaaaaa-1", after=[then])

    assert result(PRODUCTION, rehearsal) == [("aaaaaa-1", 30), ("bbbbbb-2", 110)]
    assert result(PRODUCTION, rehearsal, home="here") == ("aaaaaa-1", 30)
    assert result(then, rehearsal, home="here") == ("aaaaaa-1", 10)


@pytest.mark.parametrize("home", ["here", "there"])
def test_new_cluster_after_a_loss_competes_once_it_has_writes(home):
    new = history("bbbbbb-2", 1, 3, home=home, after=[PRODUCTION])
    both = [("aaaaaa-1", 30), ("bbbbbb-2", 3)]

    assert result(PRODUCTION, new) == result(PRODUCTION, new, home=home) == both
    assert result(PRODUCTION, new, revision=2) == [("aaaaaa-1", 2), ("bbbbbb-2", 2)]
    assert result(PRODUCTION, history("bbbbbb-2", 1, home=home)) == ("aaaaaa-1", 30)


def test_new_cluster_with_an_empty_snapshot_competes_if_it_is_known_to_have_had_writes():
    new, known = history("bbbbbb-2", 1, after=[PRODUCTION]), Shortfall(None, 5, "bbbbbb")
    both = [("aaaaaa-1", 30), ("bbbbbb-2", 1)]

    assert result(PRODUCTION, new, shortfall=known, home="here", writer="bbbbbb") == both
    assert result(PRODUCTION, new, shortfall=known, revision=4) == [("aaaaaa-1", 4), both[1]]
    assert result(PRODUCTION, new, shortfall=known, revision=6) == ("aaaaaa-1", 6)
    assert result(PRODUCTION, new, shortfall=known._replace(revision=1)) == both[0]
    new.cut_off = "no snapshot leads to its later changes"
    assert result(PRODUCTION, new) == both


def test_restore_settles_the_choice_between_histories():
    new = history("bbbbbb-2", 1, 3, after=[PRODUCTION])
    restored = history("bbbbbb-3", 100, parent="aaaaaa-1", after=[PRODUCTION, new])

    assert result(PRODUCTION, new, restored) == ("bbbbbb-3", 100)


def test_restore_of_one_cluster_does_not_end_another_of_that_name():
    staging = history("bbbbbb-2", 1, 3, home="there")
    restored = history("bbbbbb-3", 100, home="there", parent="bbbbbb-2", after=[PRODUCTION])

    assert result(PRODUCTION, staging, restored) == [("aaaaaa-1", 30), ("bbbbbb-3", 100)]
    assert result(PRODUCTION, staging, restored, home="there") == ("bbbbbb-3", 100)


def test_restore_of_a_rehearsal_does_not_end_its_parent():
    then = history("aaaaaa-1", 1, 10)
    rehearsal = history("bbbbbb-2", 100, 110, home="there", parent="aaaaaa-1", after=[then])
    again = history("bbbbbb-3", 200, home="there", parent="bbbbbb-2", after=[PRODUCTION])

    assert result(PRODUCTION, rehearsal, again) == [("aaaaaa-1", 30), ("bbbbbb-3", 200)]


def test_latest_reaches_into_the_history_of_the_lost_machine():
    restored = history("bbbbbb-2", 100, home="there", parent="aaaaaa-1", after=[PRODUCTION])
    at = {"moment": Moment(25), "times": [(PRODUCTION, Exact(25, 25, 0))]}

    assert result(PRODUCTION, restored, home="there", **at) == ("aaaaaa-1", 25)
    assert result(PRODUCTION, restored, home="there", revision=25) == ("aaaaaa-1", 25)


def test_time_before_all_backups_has_the_oldest_state_as_its_candidate():
    parent = history("aaaaaa-1", 10, 20)
    restored = history("bbbbbb-2", 100, home="there", parent="aaaaaa-1", after=[parent])

    assert result(parent, restored, home="there", moment=Moment(5)) == [("aaaaaa-1", 10)]


def test_latest_offers_the_time_that_an_unrelated_machine_has():
    new = history("bbbbbb-2", 100, home="there")
    at = {"moment": Moment(25), "times": [(PRODUCTION, Exact(25, 25, 0))]}

    assert result(PRODUCTION, new, home="there", **at) == [("aaaaaa-1", 25), ("bbbbbb-2", 100)]


def test_latest_does_not_take_the_cluster_of_another_machine():
    assert result(PRODUCTION, home="there") == [("aaaaaa-1", 30)]
    assert result(PRODUCTION, home="there", revision=5) == [("aaaaaa-1", 5)]


def test_unknown_history_is_a_mistake():
    with pytest.raises(BadRequest, match="but only aaaaaa-1"):
        result(PRODUCTION, history="x")


def test_time_needs_an_exact_revision_that_can_be_restored():
    def at(found, **more):
        return result(PRODUCTION, moment=Moment(25), times=[(PRODUCTION, found)], **more)

    assert at(Exact(25, 25, 0)) == ("aaaaaa-1", 25)
    assert at(Exact(25, 25, 0), damaged=files_of(PRODUCTION)[1:2]) == [(None, 10)]
    assert at(Unknown("", [Nearby(20, ""), Nearby(28, "")])) == [(None, 20), (None, 28)]


def test_time_between_two_histories_has_a_candidate_in_each():
    restored = history("aaaaaa-2", 100, 110, parent="aaaaaa-1")

    assert result(PRODUCTION, restored, moment=Moment(50)) == [("aaaaaa-1", 30), ("aaaaaa-2", 100)]


def test_time_is_refused_if_a_cluster_of_another_machine_may_have_it():
    staging = history("bbbbbb-2", 2, 60, home="there")
    asked = {"moment": Moment(50), "times": [(staging, Exact(50, 50, 0))]}

    assert result(PRODUCTION, staging, **asked) == [("bbbbbb-2", 50), ("aaaaaa-1", 30)]
    assert result(PRODUCTION, staging, **asked, home="there") == ("bbbbbb-2", 50)


def test_rehearsal_that_has_ended_has_no_later_time():
    production = history("aaaaaa-1", 1, 10, 300)
    rehearsal = history("bbbbbb-2", 100, 110, home="there", parent="aaaaaa-1")
    asked = {"moment": Moment(200), "times": [(production, Exact(200, 200, 0))]}

    assert result(production, rehearsal, **asked) == ("aaaaaa-1", 200)


def periods(history, damaged=()):
    return [
        (
            ms_of(e["first_time"]) // 1000,
            ms_of(e["last_time"]) // 1000,
            e["first_revision"],
            e["last_revision"],
        )
        for e in periods_of(history, [each.name for each in damaged])
    ]


def test_period_leaves_out_unknown_times_but_not_their_revisions():
    disconnected = history("aaaaaa-1", 1, 10, 20, 30, skews=[0, None, 0])

    assert periods(PRODUCTION) == [(1, 30, 1, 30)]
    assert periods(disconnected) == [(1, 10, 1, 10), (20, 30, 10, 30)]
    assert periods(PRODUCTION, damaged=files_of(PRODUCTION)[1:2]) == [(1, 10, 1, 10)]


def test_period_leaves_out_the_times_that_the_clock_has_shown_twice():
    set_back = history("aaaaaa-1", 1, 10, 20, 50, skews=[0, None, -6000])

    assert periods(set_back) == [(28, 50, 1, 50)]


def test_period_has_only_times_of_the_present_setting_of_the_clock():
    stepped = history("aaaaaa-1", 1, 10, 20, 30, skews=[0, None, 5000])

    assert periods(stepped) == [(20, 30, 1, 30)]
