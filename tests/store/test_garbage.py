"""A rewrite that need not be thorough skips the parts with little garbage, and only those."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest

from conclave.chunks import chunks
from conclave.store import garbage
from conclave.store.config import MIB, OFFLINE
from conclave.store.leveldb import LevelDBEngine
from conclave.store.rewrite import EVERYTHING

VALUE = bytes(10_000)
KEYS = [b"k%04d" % number for number in range(4_000)]
SHAPES = {
    "random keys": lambda draw, _: (draw.randbytes(16), 344),
    "paths": lambda draw, n: (b"/registry/pods/n%d/web-%08x" % (n % 20, draw.getrandbits(32)), 62),
    "history": lambda draw, n: (b"%012d" % n, draw.choice([100, 1_100, 5_000])),
    "no values": lambda _, n: (b"/a/long/prefix/of/leased/keys/%08d" % n, 0),
    "long keys": lambda _, n: (b"x" * 500 + b"%08d" % n, 600),
}


@pytest.fixture
def engine(tmp_path):
    with closing(LevelDBEngine(tmp_path, OFFLINE, create=True)) as engine:
        yield engine


@pytest.fixture
def filled(engine):
    """40 MB without garbage."""
    engine.load([(key, VALUE) for key in KEYS[at::10]] for at in range(10))
    engine.rewrite(*EVERYTHING)
    return engine


def large_tables(engine) -> set[str]:
    return {path.name for path in engine._path.glob("*.ldb") if path.stat().st_size > MIB}


@pytest.mark.parametrize("shape", SHAPES)
def test_estimate_of_live_records_hides_no_garbage(engine, shape):
    draw = Random(1)
    records = (SHAPES[shape](draw, number) for number in range(5_000))
    engine.write((b"s" + key, bytes(size)) for key, size in records)
    engine.rewrite(*EVERYTHING)

    estimate = sum(
        garbage.table_bytes(chunk, OFFLINE.block_bytes) for chunk in chunks(engine.scan(b"s", b"t"))
    )

    assert 0.88 < estimate / engine.size_of(*EVERYTHING) < 1.02


def test_tables_with_little_garbage_stay(filled):
    before = large_tables(filled)
    filled.write((key, None) for key in KEYS[::100])

    filled.rewrite(*EVERYTHING, thorough=False)

    assert large_tables(filled) == before


@pytest.mark.parametrize(
    "dead", [KEYS[::10], KEYS[3_000:3_400], KEYS], ids=["scattered", "adjacent", "all"]
)
@pytest.mark.parametrize("value", [None, b"short"], ids=["deleted", "overwritten"])
def test_garbage_is_freed(filled, dead, value):
    filled.write((key, value) for key in dead)

    filled.rewrite(*EVERYTHING, thorough=False)

    live = (len(KEYS) - len(dead)) * len(VALUE)
    assert filled.size_on_disk() < 1.02 * live + MIB // 2


def test_parts_are_rewritten_unread_when_reading_is_slow(filled, monkeypatch):
    monkeypatch.setattr(garbage, "_GRACE_SECONDS", -60.0)
    parts = [(b"k0", b"k2"), (b"k2", b"k4")]

    assert garbage.worth_rewriting(filled, parts, OFFLINE.block_bytes) == [(b"k0", b"k4")]
