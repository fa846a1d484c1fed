"""Text files are read in every encoding that can be detected. Others are refused with an
explanation."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from conclave.transport.text_file import BadText, decode_text, read_text
from tests.support.saved_text import SAVED

TEXT = 'name = "Zoë"\nnodes = 5\n'


@pytest.mark.parametrize("form", SAVED)
def test_text_is_the_same_in_every_form(tmp_path: Path, form: str) -> None:
    path = tmp_path / "a.toml"
    path.write_bytes(SAVED[form](TEXT))

    assert read_text(path) == TEXT


def test_legacy_encoding_is_refused_with_its_line_and_a_command_to_convert_it(
    tmp_path: Path,
) -> None:
    path = tmp_path / "my drill.yaml"
    path.write_bytes(TEXT.replace("name", "\nname").encode("cp1252"))

    with pytest.raises(
        BadText, match=r"my drill.yaml:2: .*invalid UTF-8 .*0xeb.*Windows-1252"
    ) as bad:
        read_text(path)

    assert bad.value.line == 2
    subprocess.run(["sh", "-c", bad.value.hint.rpartition(": ")[2]], check=True)
    assert read_text(f"{path}.utf8") == "\n" + TEXT


def test_utf_16_that_is_cut_short_is_refused() -> None:
    with pytest.raises(BadText, match="looks like UTF-16"):
        decode_text(TEXT.encode("utf-16")[:-1], "a.toml")


def test_large_file_is_refused_without_being_read_whole() -> None:
    with pytest.raises(BadText, match="/dev/zero is larger than 1 MiB"):
        read_text("/dev/zero")
