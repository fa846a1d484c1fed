"""Lets local programs stand in for images in a drill or a search: the key `kubernetes.images`."""

from __future__ import annotations

import fcntl
import os
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from conclave.atomic_file import replacing
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.service_settings.command import shell_variables
from conclave.node.config import IN_POD_VARIABLE
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.part import FAKE_NODES
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.images import Images, read_images
from conclave.tools.kube.stand_in.namespaces import HOW_TO_ALLOW, refusal
from conclave.tools.kube.stand_in.report import image_reports, report_path
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.variable import for_shell, variables_in
from conclave.tools.settings.shell_command import shell_command
from conclave.tools.settings.stand_in import with_arguments

INHERITED: Final = ("HOME", "LANG", "LC_ALL", "TZ", "LD_LIBRARY_PATH", "JAVA_HOME", "NODE_PATH")
"""Besides those that find the program. A variable such as `ETCD_NAME` would configure it."""
LINUX_MIN: Final = (5, 12)
"""Earlier kernels cannot make this machine's files read-only."""
KEEP_CODE: Final = "trap 'exit $?' TERM\n"
"""With this line, the shell waits for its program after SIGTERM, and passes its exit code on."""
WAIT_S: Final = 30.0
POLL_S: Final = 0.02
KEY: Final = {"key": "kubernetes.images"}


def images_of(drill: Drill) -> Images:
    """Return the programs of a drill.

    Raises:
        BadDrill: a command cannot work, or this machine cannot run it.
    """
    given = drill.kubernetes.images if drill.kubernetes else {}
    if not given:
        return Images()
    _require_machine()
    commands = dict[str, tuple[str, ...]]()
    for pattern, text in given.items():
        try:
            shell, flag, script, name = with_arguments(shell_command(for_shell(text)), "sh")
            commands[str(pattern)] = shell, flag, KEEP_CODE + script, name
            _require_program(text)
        except BadRequest as error:
            raise BadDrill(
                f"image {pattern}: {error.message}", hint=error.advice, data=KEY
            ) from error
    inherited = {name: os.environ[name] for name in INHERITED if name in os.environ}
    return Images(
        commands=commands,
        directory=os.getcwd(),
        inherited=inherited | shell_variables() | {IN_POD_VARIABLE: "1"},
        variables=variables_in(tuple(given.values())),
        served=tuple(str(it.deployment) for it in drill.services.values() if it.deployment),
    )


@contextmanager
def offering(images: Images, client: ClusterClient) -> Iterator[None]:
    """Let the fake nodes run these programs during a block. Pods that are running get theirs first.

    Raises:
        ClusterError: the control plane has no fake nodes, or the programs of another drill.
    """
    if not images.commands:
        yield
        return
    status = client.status()
    files = PlaneFiles(Path(status["directory"]))
    if read_images(files).commands:
        raise Conflict(
            "another command runs programs for images on this control plane",
            hint="wait until it exits, or use another cluster",
        )
    for name in image_reports(status):
        report_path(files, name).unlink(missing_ok=True)
    with ExitStack() as stack:
        with replacing(files.images) as file:
            file.write(msgspec.json.encode(images))
            # The file is locked before it appears. A second descriptor keeps the lock.
            lock = os.dup(file.fileno())
            stack.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            _await_programs(client)
            yield
        finally:
            files.images.unlink(missing_ok=True)
            with suppress(ClusterError):  # the programs have ended with the fake nodes
                _await_programs(client)


def _await_programs(client: ClusterClient) -> None:
    """Let the fake nodes read the offer, and wait until no program is starting or stopping."""
    from conclave.tools.kube.idle.access import Access  # few drills need it

    access, deadline_s = Access(client), time.monotonic() + WAIT_S
    nodes = access.parts().get(FAKE_NODES)
    if nodes is None:
        raise Conflict(
            "'images' needs fake nodes, but the control plane has none",
            hint=Hint("add 'nodes: 1' to 'kubernetes', or run ", command("kube.up", fake_nodes=1)),
        )
    try:
        while access.page(nodes, "/images") and time.monotonic() < deadline_s:
            time.sleep(POLL_S)
    except KubeError as error:
        raise Conflict(error.message, hint=command("restart", FAKE_NODES)) from error


def _require_machine() -> None:
    if reason := refusal():
        raise BadDrill(f"'images' cannot work: {reason}", hint=HOW_TO_ALLOW, data=KEY)
    release = os.uname().release
    # `6.1.0-18-amd64` is (6, 1).
    if tuple(map(int, re.findall(r"\d+", release)[:2])) < LINUX_MIN:
        raise BadDrill(
            f"'images' needs Linux 5.12 or later, but this is {release}",
            hint="remove 'images', or use a newer kernel",
            data=KEY,
        )


def _require_program(text: str) -> None:
    """Refuse a missing program, which would otherwise show only as a pod in CrashLoopBackOff."""
    # Shell syntax, as in `cd src && ./app` or `$HOME/app`.
    if re.search(r"[$`;&|(\n]", text) or variables_in(text):
        return  # only the shell knows, or `setup` may still build it
    with suppress(ValueError, StopIteration):
        program = next(it for it in shlex.split(text) if "=" not in it and it != "exec")
        if not shutil.which(program, path=shell_variables()["PATH"]):
            raise BadRequest(
                f"command not found: {program!r}",
                hint="install the program, or name an executable file with its path",
            )
