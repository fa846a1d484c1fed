"""A stand-in gets its container's arguments, but never runs the manifest's commands."""

from pathlib import Path

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.tools.kube.stand_in.container import Container
from conclave.tools.kube.stand_in.environment import expand
from conclave.tools.kube.stand_in.mounts import hides_program, relocate
from conclave.tools.settings.service_declaration import declare


@pytest.mark.parametrize(
    ("command", "arguments"),
    [
        ("", ["-v"]),
        ("/manager controller", ["controller", "-v"]),
        ("python3 -u -m shop --all", ["--all", "-v"]),
        ("/sbin/tini -- java -cp lib Main", ["-v"]),
        ("/bin/sh -ec", None),
        ("bash --norc start.sh", ["-v"]),
    ],
)
def test_arguments_follow_the_images_program(command, arguments):
    assert Container({}, {"command": command.split(), "args": ["-v"]}).arguments == arguments


@pytest.mark.parametrize("run", ["./manager;", "./manager &\n", "./manager | tee log", "./m # a"])
def test_command_that_cannot_take_arguments_is_refused(run):
    with pytest.raises(BadRequest, match="cannot append"):
        declare("operator", {"run": run, "deployment": "shop"})


def test_references_are_expanded_as_by_a_kubelet():
    assert expand("$(A) $$(A) $(B) $A", {"A": "$(A)1"}) == "$(A)1 $(A) $(B) $A"


@pytest.mark.parametrize(
    "path", ["/", "/etc", "/etc/ld.so.preload", "/usr/bin/sh", "/proc", "/tmp"]
)
def test_volume_cannot_replace_the_system(path):
    assert hides_program(Path(path), [])


def test_only_whole_paths_are_relocated():
    places = {Path("/certs"): Path("/new")}

    assert relocate("--a=/certs/a,/certs2,/b/certs", places) == "--a=/new/a,/certs2,/b/certs"
