"""Durations in Go's notation, and what sets conclave's apart from it."""

from __future__ import annotations

import pytest

from conclave.duration import go_duration, parse_duration, write_duration


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("0", 0.0),
        ("0s", 0.0),
        ("10m", 600.0),
        ("1h30m", 5400.0),
        ("1.5s", 1.5),
        (".5s", 0.5),
        ("5.s", 5.0),
        ("2h0m0s", 7200.0),
        ("-1m", -60.0),
        ("+90s", 90.0),
        ("250ms", 0.25),
        ("3us", 3e-6),
        ("3µs", 3e-6),
        ("3\N{GREEK SMALL LETTER MU}s", 3e-6),
        ("2000ns", 2e-6),
        ("-0", 0.0),
        ("2562047h", 2562047 * 3600.0),
    ],
)
def test_duration_is_parsed_as_in_go(text: str, seconds: float) -> None:
    assert go_duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "-",
        "5",
        "1d",
        "m",
        "1m 5s",
        "1..5s",
        ".s",
        "--1s",
        "٥s",
        "1h3",
        "1w",
        "5mm",
        "1y",
        "9" * 400 + "h",
    ],
)
def test_invalid_duration_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"invalid duration|is too long"):
        go_duration(text)


@pytest.mark.parametrize(
    "text", ["1ms", "250ms", "1s", "1.5s", "20s", "5m", "1h30m", "2h", "24h0.5s"]
)
def test_duration_is_written_as_it_is_read(text: str) -> None:
    assert write_duration(go_duration(text)) == text


def test_nanoseconds_are_rounded_to_microseconds() -> None:
    assert [go_duration(text) for text in ("1ns", "1600ns")] == [0, 2e-6]


def test_milliseconds_have_no_rounding_error() -> None:
    assert [parse_duration(text) for text in ("7ms", "1.1s", "0.3ms")] == [7, 1_100, 0.3]


@pytest.mark.parametrize("text", ["5mm", "1w", "1y", "-1s"])
def test_sign_and_long_units_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not a duration"):
        parse_duration(text)


@pytest.mark.parametrize("text", ["36501d", "9" * 400 + "s"])
def test_more_than_a_century_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="the maximum is 100 years"):
        parse_duration(text)
