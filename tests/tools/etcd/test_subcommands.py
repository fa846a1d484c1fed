"""A word instead of flags runs a command, or says what to use."""

from pathlib import Path

import pytest

from conclave.tools.etcd.program import run


@pytest.mark.parametrize("name", ["gateway", "grpc-proxy"])
def test_missing_subcommand_names_an_alternative(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code = run([name, "start", "--endpoints=127.0.0.1:1"], {})

    error = capsys.readouterr().err
    assert code == 1
    assert f"does not support the subcommand {name}" in error
    assert f"etcd {name} start" in error


@pytest.mark.parametrize(
    ("words", "code", "text"),
    [
        ("", 2, "required: --data-dir, --to"),
        ("--data-dir=a --data-dir=b --to=new", 2, "each --data-dir needs one --to"),
        ("--data-dir=a --to=new", 1, "a is not a data directory of etcd"),
        ("--data-dir=a --to=new --data-dir=b --to=./new", 1, "the same --to"),
        ("--data-dir=a --to=..", 1, ".. is not empty"),
    ],
)
def test_convert_rejects_bad_arguments(
    words: str,
    code: int,
    text: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)

    assert run(["convert", *words.split()], {}) == code
    assert text in capsys.readouterr().err
    assert not any(tmp_path.iterdir())
