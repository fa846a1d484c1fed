"""The trace shows whether a program has repeated a request, or has stopped."""

import pytest

from conclave.cluster.model.point import Point
from conclave.tools.explore.run.rules.course import Course
from tests.tools.explore.recorded import record

ENDINGS = {"!": {"outcome": "error", "injected": "reject"}, "?": {"outcome": "error"}}


def records(text):
    """Each is `VERB KEY [CONTENT]`. `!` marks an injected error, and `?` one of the server."""
    found = []
    for at, words in enumerate(filter(None, text.split(", ")), 1):
        verb, key, *content = words.rstrip("!?").split()
        found.append(record(at, verb, key, content="".join(content), **ENDINGS.get(words[-1], {})))
    return found


def course(point, usual, later):
    return Course(Point("app", *point.split()), records(later), records(usual), "a", "a")


@pytest.mark.parametrize(
    ("point", "usual", "later", "is_repeated"),
    [
        ("put a", "range a", "", False),
        ("put a", "range a", "range a, put a 2, range a", True),
        # A teardown, or another test.
        ("put a", "range a, put a 0", "put a 0", False),
        ("put a", "range a, put a 0", "put a 1, range a, put a 0", True),
        ("put *", "range a, put b 7", "put c 8", False),
        ("put *", "range a, put b 1", "put a 1, range a", True),
        ("put *", "range a", "put c 1", True),
        ("delete a", "range a, delete a", "delete a", False),
        ("delete a", "range a", "delete a", True),
        # The failure ends the test before its further requests.
        ("put a", "range a, put a 2, range a, put a 3", "put a 2, range a", True),
        ("range a", "put a, range a", "range a!, range a", True),
        # A client library retries, and gives up.
        ("put a", "range a", "put a!, put a!, delete a", False),
        ("event a", "", "end a!, watch a, end a?", False),
        ("event a", "", "end a!, watch a, end a?, range a, watch a", True),
    ],
)
def test_retry_is_a_request_that_the_clean_run_lacks(point, usual, later, is_repeated):
    assert course(point, usual, later).is_repeated == is_repeated


@pytest.mark.parametrize(
    ("usual", "later", "is_abandoned"),
    [
        ("range a", "", True),
        ("range a, delete a", "put a!, status a, keep-alive a, delete a", True),
        ("range a", "put a", False),
        ("put b, range a", "range a", False),
        ("delete a", "", False),
    ],
)
def test_skipped_test_sends_none_of_its_usual_requests(usual, later, is_abandoned):
    assert course("put a", usual, later).is_abandoned == is_abandoned
