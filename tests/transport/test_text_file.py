"""Text files are read as UTF-8. Other encodings are refused with an explanation."""

from __future__ import annotations

import codecs
from pathlib import Path

import pytest

from conclave.transport.text_file import BadText, decode_text, read_text
from tests.support.saved_text import SAVED, UNREADABLE, UTF_16

TEXT = 'name = "Zoë"\nnodes = 5\n'


@pytest.mark.parametrize("form", SAVED)
def test_text_is_the_same_in_every_form(tmp_path: Path, form: str) -> None:
    path = tmp_path / "a.toml"
    path.write_bytes(SAVED[form](TEXT))

    assert read_text(path) == TEXT


@pytest.mark.parametrize("mark", [b"", codecs.BOM_UTF8])
def test_legacy_encoding_is_refused_with_its_line(mark: bytes) -> None:
    with pytest.raises(BadText, match=r"a.toml:3: the file is not UTF-8 text .*0xeb") as bad:
        decode_text(mark + "\n\në".encode("cp1252"), "a.toml")

    assert "save it as UTF-8" in bad.value.hint


@pytest.mark.parametrize("form", UTF_16 | UNREADABLE)
def test_wide_encoding_is_refused_even_if_it_is_valid_utf_8(form: str) -> None:
    with pytest.raises(BadText, match=r"a\.toml:1: the file is not UTF-8 text"):
        decode_text((UTF_16 | UNREADABLE)[form]("nodes = 5\n"), "a.toml")


def test_large_file_is_refused_without_being_read_whole() -> None:
    with pytest.raises(BadText, match="/dev/zero is larger than 1 MiB"):
        read_text("/dev/zero")
