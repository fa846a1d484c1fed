import pytest

from conclave.prefix import common_length


@pytest.mark.parametrize(
    ("sequences", "length"),
    [
        ([], 0),
        (["alone"], 5),
        (["", "a"], 0),
        (["abd", "ab", "abc"], 2),
        (["abc", "x", "abd"], 0),
        ([b"/a/\xff", b"/a/\x00"], 3),
        ([["one", "two"], ["one", "three"]], 1),
    ],
)
def test_common_length_counts_items_that_all_share(sequences: list, length: int) -> None:
    assert common_length(sequences) == length
