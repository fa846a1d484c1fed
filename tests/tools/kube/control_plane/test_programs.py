"""Finding the programs of Kubernetes, and refusing those that cannot work."""

import platform

import pytest

from conclave.cluster.model.errors import Conflict, StartFailed
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER, SCHEDULER
from conclave.tools.kube.control_plane.programs import (
    ARCHITECTURES,
    CONDA_FOLDER,
    INSTALL,
    NoProgram,
    examine,
    find,
    find_all,
    folders,
    require,
)

MACHINE = ARCHITECTURES[platform.machine()]


def write_program(path, answer):
    """A program that answers to --version."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{answer}\n")
    path.chmod(0o755)
    return path


def kubernetes(path, version):
    return write_program(path, f"echo Kubernetes v{version}")


def test_folders_are_searched_in_their_order(tmp_path):
    store = tmp_path / "data" / "kubebuilder-envtest" / "k8s"
    names = [f"1.9.1-linux-{MACHINE}", f"1.31.0-linux-{MACHINE}", "1.32.0-linux-mips", "notes"]
    for name in names:
        (store / name).mkdir(parents=True)
    environment = {
        "PATH": "/usr/bin:/bin",
        "HOME": "/me",
        "KUBEBUILDER_ASSETS": "/assets",
        "XDG_DATA_HOME": str(tmp_path / "data"),
    }

    found = [str(folder) for folder in folders(environment)]

    newest_first = [str(store / name) for name in (names[1], names[0])]
    assert found == [
        "/usr/bin",
        "/bin",
        "/me/.local/share/conclave-kubernetes/bin",
        "/assets",
        *newest_first,
    ]


def test_advised_programs_go_before_an_api_server_that_is_alone(tmp_path):
    advised = tmp_path / CONDA_FOLDER / "bin"
    kubernetes(tmp_path / "envtest" / APISERVER.program, "1.36.0")
    for part in (APISERVER, CONTROLLER_MANAGER):
        kubernetes(advised / part.program, "1.34.3")

    assert folders({"PATH": str(tmp_path / "envtest"), "HOME": str(tmp_path)})[0] == advised


def test_first_program_that_can_run_is_taken(tmp_path):
    (tmp_path / "a").mkdir()
    (tmp_path / "a" / "kube-apiserver").write_text("not executable")
    good = kubernetes(tmp_path / "b" / "kube-apiserver", "1.31.0")

    assert find("kube-apiserver", [tmp_path / "a", tmp_path / "b"]) == good


def test_missing_program_is_named_with_the_way_to_get_it(tmp_path):
    with pytest.raises(NoProgram, match="kube-apiserver not found") as caught:
        require(APISERVER.program, [tmp_path])

    assert caught.value.hint.startswith(INSTALL)
    assert "setup-envtest" not in caught.value.hint


def test_missing_controller_manager_is_noted_with_the_way_to_get_it(tmp_path):
    kubernetes(tmp_path / "kube-apiserver", "1.31.4")

    assert INSTALL in find_all(tmp_path)[1][-1]


@pytest.mark.parametrize(
    ("answer", "expected", "text"),
    [
        ("echo Kubernetes v1.27.9", Conflict, "1.28 or newer is required"),
        ("echo etcd Version: 3.6.1", StartFailed, "printed 'etcd Version: 3.6.1'"),
        ("exit 1", StartFailed, "printed 'nothing'"),
        ("\x7fELF", StartFailed, "is not a Kubernetes binary"),
    ],
)
def test_wrong_program_is_refused(tmp_path, answer, expected, text):
    with pytest.raises(expected, match=text):
        examine(write_program(tmp_path / "kube-apiserver", answer))


def test_program_of_another_machine_is_refused(tmp_path):
    path = tmp_path / "kube-apiserver"
    path.write_bytes(b"\x7fELF\x02\x01\x01")
    path.chmod(0o755)

    with pytest.raises(StartFailed, match="Exec format error"):
        examine(path)


def test_parts_whose_versions_do_not_fit_are_left_out(tmp_path):
    kubernetes(tmp_path / "kube-apiserver", "1.31.4")
    kubernetes(tmp_path / "kube-controller-manager", "1.30.9")
    kubernetes(tmp_path / "kube-scheduler", "1.32.0")

    found, notes = find_all(tmp_path)

    assert {part: program.version for part, program in found.items()} == {
        APISERVER: "v1.31.4",
        CONTROLLER_MANAGER: "v1.30.9",
    }
    assert SCHEDULER not in found
    assert "v1.32.0 is incompatible with kube-apiserver v1.31.4" in notes[0]
