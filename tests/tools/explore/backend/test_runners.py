"""A suite needs no change: `go test` really runs, and envtest gets the server that it expects."""

import json

import pytest

from conclave.tools.explore.backend.runners import ENVTEST, runner_variables, uses_envtest
from tests.tools.explore.recorded import APP, scenario_of


def alone(command, **keys):
    return scenario_of(json.dumps({"steps": [{"test": command}], **keys}))


def test_only_a_test_gets_the_variables(monkeypatch):
    monkeypatch.setenv("GOFLAGS", "-mod=mod")

    assert runner_variables(scenario_of(APP + "steps: [exec: a]")) == {}
    assert runner_variables(alone("a")) == {"GOFLAGS": "-mod=mod -count=1"}
    assert runner_variables(alone("a", kubernetes=True))["USE_EXISTING_CLUSTER"] == "true"


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("go test ./...", True),
        ("cd suite && ./suite.test", True),
        ("sh run.sh", True),
        ("./suite/empty.test", False),
        ("pytest suite", False),
    ],
)
def test_envtest_is_found_in_a_binary_or_its_source(tmp_path, monkeypatch, command, expected):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "suite").mkdir()
    (tmp_path / "run.sh").write_text("exec suite/suite.test")
    for name, content in {"a_test.go": ENVTEST, "suite.test": ENVTEST, "empty.test": b""}.items():
        (tmp_path / "suite" / name).touch(mode=0o700)
        (tmp_path / "suite" / name).write_bytes(content)

    assert uses_envtest(alone(command)) is expected
