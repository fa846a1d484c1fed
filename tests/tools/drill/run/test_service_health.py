"""Whether a service is steady before the first fault."""

import pytest

from conclave.tools.drill.run.service_health import failing_probe


def writes(text):
    """One write for each 100 ms: y = acknowledged, n = refused, a dot = it still waits."""
    return [
        ("writes", 100.0 * place, None if letter == "." else 5.0, letter == "y")
        for place, letter in enumerate(text)
    ]


@pytest.mark.parametrize(
    ("text", "trouble"),
    [
        ("yyyyyy....", ""),
        ("yyynnnyyyy", ""),
        ("yynnnnyyyy", "has failed 4 of its last 10 writes"),
        ("y", "has responded to only 1 writes"),
        ("y........." * 5, "has failed 36 of its last 41 writes"),  # their timeout is long
    ],
)
def test_service_is_steady_only_if_enough_requests_succeed(text, trouble):
    assert failing_probe(writes(text), 100.0 * len(text), needed=5) == trouble
