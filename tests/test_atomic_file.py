"""A file is replaced as a whole, or not at all."""

import os
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.atomic_file import replacing, unique_draft


@pytest.fixture
def path(tmp_path: Path) -> Iterator[Path]:
    before = os.umask(0o027)
    (tmp_path / "a").write_bytes(b"old")
    yield tmp_path / "a"
    os.umask(before)


def contents(directory: Path) -> dict[str, bytes]:
    return {each.name: each.read_bytes() for each in directory.iterdir()}


def test_old_content_stays_until_the_block_ends(path: Path) -> None:
    with replacing(path) as file:
        file.write(b"new")
        file.flush()
        assert path.read_bytes() == b"old"

    assert contents(path.parent) == {"a": b"new"}


@pytest.mark.parametrize(
    ("options", "mode"), [({}, 0o600), ({"mode": 0o664}, 0o664), ({"mode": None}, 0o640)]
)
def test_draft_has_its_mode_before_any_content(path: Path, options: dict, mode: int) -> None:
    with replacing(path, **options) as file:
        assert stat.S_IMODE(os.fstat(file.fileno()).st_mode) == mode

    assert stat.S_IMODE(path.stat().st_mode) == mode


def test_interrupted_block_leaves_only_the_old_file(path: Path) -> None:
    with pytest.raises(KeyboardInterrupt), replacing(path):
        raise KeyboardInterrupt

    assert contents(path.parent) == {"a": b"old"}


def test_failed_rename_leaves_no_draft(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()

    with pytest.raises(IsADirectoryError), replacing(tmp_path / "a") as file:
        file.write(b"new")

    assert os.listdir(tmp_path) == ["a"]


def test_link_at_the_place_of_the_draft_is_not_followed(path: Path) -> None:
    path.with_name("other").write_bytes(b"other")
    path.with_name("a.new").symlink_to("other")

    with replacing(path) as file:
        file.write(b"new")

    assert contents(path.parent) == {"a": b"new", "other": b"other"}


def test_last_of_two_concurrent_writers_wins(path: Path) -> None:
    with replacing(path, draft=unique_draft(path)) as last:
        with replacing(path, draft=unique_draft(path)) as first:
            first.write(b"first")
        last.write(b"last")

    assert contents(path.parent) == {"a": b"last"}
