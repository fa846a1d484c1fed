"""Counts, lists, durations and sizes in messages."""

from conclave.wording import (
    counted,
    format_bytes,
    format_duration,
    format_measured,
    format_needed,
    format_size,
    listed,
)


def test_only_one_takes_the_singular() -> None:
    assert [counted(count, "key") for count in (0, 1, 2)] == ["0 keys", "1 key", "2 keys"]


def test_last_word_of_a_list_follows_the_conjunction() -> None:
    assert [listed("abc"[:count]) for count in range(4)] == ["", "a", "a and b", "a, b and c"]
    assert listed(["a", "b"], "or") == "a or b"


def test_format_duration_uses_two_units_at_most() -> None:
    shown = [format_duration(ms) for ms in (8.4, 999, 59_999, 252_000, 11_100_000, 187_200_000)]

    assert shown == ["8 ms", "999 ms", "59s", "4m12s", "3h05m", "2d4h"]


def test_format_bytes_uses_the_largest_unit() -> None:
    assert [format_bytes(size) for size in (0, 1023, 61 << 20, 1536 << 20)] == (
        ["0B", "1023B", "61M", "1.5G"]
    )


def test_format_measured_keeps_three_digits_at_most() -> None:
    shown = [format_measured(ms) for ms in (None, 0, 4.24, 999.6, 31_240, 312_000, -20)]

    assert shown == ["-", "0 ms", "4.2 ms", "1.00 s", "31.2 s", "5m12s", "-20 ms"]


def test_format_size_uses_the_largest_unit() -> None:
    shown = [format_size(size) for size in (1, 1023, 1024, 1536 << 20)]

    assert shown == ["1 byte", "1023 bytes", "1.0 KiB", "1.5 GiB"]


def test_needed_space_is_rounded_up() -> None:
    assert [format_needed(size) for size in (1, 1 << 20, (1 << 20) + 1)] == [
        "1 MiB",
        "1 MiB",
        "2 MiB",
    ]
