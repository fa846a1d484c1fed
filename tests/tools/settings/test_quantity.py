"""Quantities: accepted forms, refused forms, and the hints in refusals."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.duration import parse_duration
from conclave.tools.settings.quantity import parse_rate, parse_share, parse_size, parse_throughput

PARSERS = (parse_duration, parse_size, parse_share, parse_rate, parse_throughput)
Parse = Callable[[str], float]


@pytest.mark.parametrize(
    ("parse", "values"),
    [
        (parse_duration, {"250ms": 250, "100us": 0.1, "1.5s": 1_500, " 3s ": 3_000, "0": 0}),
        (parse_duration, {"1m30s": 90_000, "1h": 3_600_000, "2d": 172_800_000}),
        (parse_size, {"256B": 256, "64KiB": 65_536, "1kB": 1_000, "2 GiB": 2 << 30, "0": 0}),
        (parse_share, {"5%": 0.05, "0.1%": 0.001, "100 %": 1, "0": 0}),
        (parse_rate, {"400/s": 400, "0.5 / s": 0.5, "0": 0}),
        (parse_throughput, {"1MB/s": 1_000_000, "64KiB/s": 65_536, "1mbit": 125_000, "0": 0}),
    ],
)
def test_quantity_has_a_unit(parse: Parse, values: dict[str, float]) -> None:
    assert {text: parse(text) for text in values} == pytest.approx(values)


@pytest.mark.parametrize(
    ("parse", "hint", "texts"),
    [
        (parse_duration, "use 30s for seconds or 30ms", ["30", "-30"]),
        (parse_duration, "is not a duration", ["", "s", "5 s", "1s2", "-2s", "1e3s", "2S", "١s"]),
        (parse_size, "use 64B for bytes or 64KiB", ["64"]),
        (parse_size, "is not a size", ["64K", "64kib", "KiB", "-1KiB", "1MiB2"]),
        (parse_share, "is not a percentage", ["0.05", "5", "-1%", "%", "5 percent"]),
        (parse_share, "maximum is 100%", ["101%"]),
        (parse_rate, "is not a rate", ["400", "400/m", "400/s/s", "-1/s"]),
        (parse_throughput, "is not a bandwidth", ["1MB", "1MB/m"]),
    ],
)
def test_refusal_shows_the_form(parse: Parse, hint: str, texts: list[str]) -> None:
    for text in texts:
        with pytest.raises(ValueError, match=hint):
            parse(text)


@given(st.text(max_size=12))
@settings(deadline=None, max_examples=200)
def test_parse_refuses_by_value_error_only(text: str) -> None:
    for parse in PARSERS:
        with suppress(ValueError):
            assert parse(text) >= 0
