"""The prefixes that describe keys."""

from __future__ import annotations

import pytest

from conclave.cluster.measurement.prefixes import common_prefix, largest_prefixes, printable


def below(prefix: bytes, size: float, count: int = 100) -> dict[bytes, float]:
    return {b"%b%03d" % (prefix, n): size / count for n in range(count)}


@pytest.mark.parametrize(
    ("keys", "prefix"),
    [
        ({}, b""),
        ({b"/a/b/one": 1, b"/a/b/other": 1}, b"/a/b/"),
        ({b"/a/b/c": 9, b"/z": 1}, b"/a/b/"),
        ({b"/a/b/c": 1, b"/a/c/d": 1}, b"/a/"),
        ({b"/hot": 1}, b"/hot"),
        (below(b"job-", 1), b"job-"),
        ({b"a": 1, b"b": 1}, b""),
        ({b"x" * 500: 1}, b"x" * 96),
    ],
)
def test_common_prefix_covers_most_keys(keys: dict[bytes, float], prefix: bytes) -> None:
    assert common_prefix(keys) == prefix


@pytest.mark.parametrize(
    ("sizes", "prefixes"),
    [
        ({}, {}),
        (
            below(b"/registry/events/a/", 300)
            | below(b"/registry/events/b/", 300)
            | below(b"/registry/pods/a/", 380)
            | below(b"/registry/leases/a/", 20),
            {"/registry/events/": 600, "/registry/pods/a/": 380},
        ),
        (below(b"/logs/x", 900) | below(b"jobs/", 100), {"/logs/": 900, "jobs/": 100}),
        (below(b"/a/b/", 100) | {b"/a/b/huge": 900}, {"/a/b/huge": 900}),
        (below(b"blob-", 700) | below(b"user", 300), {"blob-": 700, "user": 300}),
        (below(b"\xff\0", 100), {r"\xff\x00": 100}),
    ],
)
def test_largest_prefixes_explain_most_bytes(
    sizes: dict[bytes, float], prefixes: dict[str, int]
) -> None:
    assert [(printable(name), n) for name, n in largest_prefixes(sizes).items()] == list(
        prefixes.items()
    )


def test_printable_escapes_control_characters_and_binary_data() -> None:
    assert printable("é\n\x1b[0m\u202e".encode() + b"\xff") == r"é\n\x1b[0m\u202e\xff"
