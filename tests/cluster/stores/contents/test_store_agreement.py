"""A store that differs from the others is not the survivor."""

import pytest

from conclave.cluster.stores.contents.agreement import compared, disputes, is_unchecked
from conclave.cluster.stores.contents.survivor import choose
from conclave.cluster.stores.formats.interface import Contents


def store(index=9, **more):
    return Contents("intact", term=2, index=index, **more)


@pytest.mark.parametrize(
    ("odd", "usual"),
    [
        (store(digest=b"wrong"), store(digest=b"right")),
        (store(12, checksums=((4, 7), (5, 8))), store(checksums=((4, 1),))),
        (store(revision=3, checksums=((3, 1),)), store(revision=4, checksums=((3, 1), (4, 2)))),
    ],
)
def test_store_that_differs_from_two_others_is_not_chosen(odd, usual):
    stores = compared({"n1": odd, "n2": usual, "n3": usual})

    assert (stores["n1"].condition, choose(stores), [*disputes(stores, "n2")]) == (
        "corrupt",
        "n2",
        [],
    )


def test_two_stores_cannot_outvote_each_other():
    stores = compared({"n1": store(checksums=((4, 1),)), "n2": store(checksums=((4, 2),))})

    assert {each.condition for each in stores.values()} == {"intact"}
    assert "no majority shows which is right" in next(disputes(stores, "n1"))


def test_stores_with_different_compactions_are_not_compared():
    stores = {"n1": store(checksums=((4, 1),)), "n2": store(checksums=((4, 2),), compacted=3)}

    assert is_unchecked(stores, "n1")
