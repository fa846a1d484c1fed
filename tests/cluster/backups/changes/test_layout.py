"""The names of the files of changes tell their order, their gaps and their times."""

import pytest

from conclave.cluster.backups.changes.layout import ChangeFile, current, files_named, following

OLD = "00000007-1-5-20270105T120000.250Z-0123456789abcdef.gz.age"


def file(first, number, **facts):
    """Batch N has revision N + 1."""
    made = ChangeFile(number, number + 1, 1, first, "0" * 16, False, "r", 1, number - first + 1)
    return made._replace(**facts)


def listed(*files):
    return files_named("r", {each.name.split("/")[-1]: 1 for each in files})


@pytest.mark.parametrize("skew_ms", [None, 0, 250, -3_600_000])
def test_name_has_the_skew(skew_ms):
    assert listed(made := file(3, 9, skew_ms=skew_ms)) == [made]


def test_name_without_times_opens_and_is_continued():
    (old,) = files_named("r", {OLD: 1})
    new = file(8, 10, after=5)

    assert (old.has_times, old.skew_ms, old.name) == (False, None, f"changes/r/{OLD}")
    assert following(current(listed(new, old)), 1) == [old, new]


def test_file_replaces_those_whose_batches_it_has_though_the_clock_went_back():
    merged = file(2, 4, time_ms=5)
    files = listed(file(1, 1), file(2, 2, time_ms=9), file(4, 4, time_ms=9), merged, file(5, 5))

    assert current(files) == [file(1, 1), merged, file(5, 5)]


def test_missing_file_without_a_revision_is_noticed():
    assert following([file(1, 3), file(6, 8, after=4)], 1) == [file(1, 3)]
