"""The contents that the generator accepts in a backup."""

from tests.sequences.operations.connected.history import Content, History


def history_of(*writes):
    history = History()
    for write in writes:
        history.record(*write)
    return history


def test_each_revision_has_its_own_keys():
    history = history_of(("a", "1", 2), ("b", "2", 3), ("a", None, 4))

    assert history.error_in(Content(3, {"a": "1", "b": "2"})) == ""
    assert history.error_in(Content(4, {"a": "1", "b": "2"})) == "a is 1, not None"
    assert history.error_in(Content(5, {"b": "2"})) == "the revision is 5, not 4"


def test_repeated_put_may_take_several_revisions():
    history = history_of(("a", "1", 3))

    assert history.error_in(Content(2, {"a": "1"})) == ""


def test_revision_has_two_contents_after_a_restore():
    history = history_of(("a", "1", 2), ("a", "2", 3))

    history.restore(Content(2, {"a": "1"}))
    history.record("a", "3", 3)

    errors = [history.error_in(Content(3, {"a": value})) for value in "123"]
    assert errors == ["a is 1, not 3", "", ""]
