"""Whether every dependency has a wheel for machines that are not here."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.install.environment import Failed, run
from tests.install.wheel import Wheel

PLATFORMS = (
    "x86_64-manylinux_2_28",
    "aarch64-manylinux_2_28",
    "x86_64-unknown-linux-musl",
    "aarch64-unknown-linux-musl",
)
"""As uv calls them: glibc and musl. pip would judge the markers by the machine that it runs on."""
COMPILED = {("3.11", "x86_64-unknown-linux-musl")}
"""plyvel has no wheel there, and markers do not tell musl from glibc."""
WITHOUT_PLYVEL = {"3.15"}
"""No binding of LevelDB has wheels for these Pythons. All other dependencies must have them."""
RESOLVE_S = 120.0


def check(uv: Path, wheel: Wheel, directory: Path) -> str:
    """Resolve the wheel's dependencies for each Python on each platform; returns how many.

    Raises:
        Failed: some have a dependency without a wheel.
    """
    listed = directory / "requirements.in"
    listed.write_text(f"conclave-cluster @ {wheel.path.as_uri()}\n")
    built = directory / "built.in"
    built.write_text("plyvel\n")
    wanted = {(python, platform) for python in wheel.pythons() for platform in PLATFORMS}

    def problem(target: tuple[str, str]) -> str:
        python, platform = target
        options = ["--python-version", python, "--python-platform", platform]
        if python in WITHOUT_PLYVEL or target in COMPILED:
            options += ["--excludes", built]
        resolve = (uv, "pip", "compile", "--quiet", "--only-binary=:all:")
        try:
            run([*resolve, *options, listed], timeout_s=RESOLVE_S)
        except Failed as error:
            return f"Python {python} on {platform}: {error}"
        return ""

    with ThreadPoolExecutor(4) as pool:  # most of the time goes into waiting for the index
        problems = [text for text in pool.map(problem, sorted(wanted)) if text]
    if problems:
        raise Failed("\n".join(problems))
    complete = [each for each in wanted - COMPILED if each[0] not in WITHOUT_PLYVEL]
    return f"{len(complete)} of {len(wanted)} have all, and the others lack only plyvel"
