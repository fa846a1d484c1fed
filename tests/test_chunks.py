from itertools import chain

from hypothesis import given
from hypothesis import strategies as st

from conclave.chunks import chunks, take_chunk


@given(st.lists(st.integers(0, 40)), st.integers(1, 9), st.integers(1, 60))
def test_chunks_have_every_record_once_and_end_when_they_are_full(sizes, records_max, bytes_max):
    records = [(b"%d" % place, bytes(size)) for place, size in enumerate(sizes)]
    found = list(chunks(records, records_max, bytes_max))
    assert list(chain.from_iterable(found)) == records
    for chunk in found:
        assert 0 < len(chunk) <= records_max
        assert sum(len(value) for _, value in chunk[:-1]) < bytes_max
    for chunk in found[:-1]:
        assert len(chunk) == records_max or sum(len(value) for _, value in chunk) >= bytes_max


def test_large_value_after_small_ones_ends_the_chunk():
    records = iter([(b"a", b"1"), (b"b", bytes(1 << 20)), (b"c", bytes(1 << 20))])
    assert [key for key, _ in take_chunk(records)] == [b"a", b"b"]
    assert next(records)[0] == b"c"
