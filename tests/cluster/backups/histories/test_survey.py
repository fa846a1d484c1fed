"""The lookup of a moment reads the files that have its entries."""

from conclave.cluster.backups.changes.layout import ChangeFile
from conclave.cluster.backups.changes.timing import Sealed
from conclave.cluster.backups.histories.history import History
from conclave.cluster.backups.histories.survey import look_up
from conclave.cluster.times.entry import Entry
from conclave.cluster.times.lookup import Moment

RECORDING = "c-aaaaaa-19700101T000100Z-000000"


def recording(*files):
    """Each file is the skew in its name, and the entries of one batch each."""
    contents = {}
    for number, (skew_ms, entries) in enumerate(files, 1):
        batches = [Sealed(e.confirmed_s, e.skew_s, [], [e], True).batch(0) for e in entries]
        facts = number, entries[-1].revision, batches[-1].time_ms, 1, "0" * 16, False, RECORDING, 1
        contents[ChangeFile(*facts, skew_ms=skew_ms)] = batches
    return History([], {RECORDING: [*contents]}), contents


def test_idle_time_before_a_step_is_found_in_a_file_with_an_earlier_name():
    history, contents = recording(
        (0, [Entry(2, 100, 100)]),
        (None, [Entry(2, 100.5, 110), Entry(3, 110.5, 111, -60)]),
        (-60_000, [Entry(3, 111, 112, -60)]),
        (-60_000, [Entry(3, 112, 113, -60)]),
        (None, [Entry(3, 113.5, 114)]),
        (0, [Entry(3, 114, 115)]),
    )

    assert look_up(history, RECORDING, Moment(107), contents.get).revision == 2
