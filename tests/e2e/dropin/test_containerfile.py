"""The image's default command and files, without an engine that could build it."""

from __future__ import annotations

from pathlib import Path

from conclave.tools.image.start import up_arguments
from conclave.tools.settings.cluster_options.config import config_from

ROOT = Path(__file__).parents[3]


def instruction(name: str) -> str:
    lines = (ROOT / "Containerfile").read_text().splitlines()
    return next(line.removeprefix(f"{name} ") for line in lines if line.startswith(f"{name} "))


def test_default_command_opens_the_ports_that_the_image_exposes() -> None:
    command, *options = up_arguments(["--open-to-network"], "10.88.0.2")
    config = config_from("default", options)

    assert command == "up"
    first, last = map(int, instruction("EXPOSE").split("-"))
    assert (config.port_base, config.nodes) == (first, last - first + 1)
    assert (config.listen, config.advertise) == ("0.0.0.0", "10.88.0.2")


def test_build_context_has_the_whole_package() -> None:
    kept = {line[1:] for line in (ROOT / ".dockerignore").read_text().splitlines() if "!" in line}
    linked = {path.name for path in (ROOT / "conclave").iterdir() if path.is_symlink()}

    assert linked <= kept
