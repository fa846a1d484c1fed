"""The settings of a service: its program, and the checks that show whether it works.

    ServiceSettings(name="lockd", run=["python", "lockd.py", "--port", "{port}"],
                    ready="http://127.0.0.1:{port}/healthz", probe="http://127.0.0.1:{port}/lock")

A check is a URL, `tcp://HOST:PORT` or a command. `{port}` stands for the port of the service.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from urllib.parse import urlsplit

import msgspec

from conclave.cluster.config import RestartPolicy
from conclave.cluster.errors import BadRequest
from conclave.cluster.places import NAME
from conclave.cluster.selector import WORDS
from conclave.start import python_command

PORT = "{port}"
SHELL = "/bin/sh"
OWN_COMMAND = re.compile(r"(?<![\w./-])conclave(?![\w./-])")
URL = re.compile(r"[a-z]+://")
"""The beginning of a check that is no command."""
TAKEN_NAME = re.compile(r"n\d+|client|supervisor")
"""Names with another meaning in commands."""
EVERY_MS_MIN = 10
CHECKS_AT_ONCE_MAX = 100
"""Limit for each check: its timeout divided by its interval."""
SERVICES_MAX = 50
PROBES_MAX = 20
PROBE_NAME = re.compile(r"[a-z0-9][a-z0-9_-]{0,31}")
SHELL_VARIABLES = ("PATH", "VIRTUAL_ENV", "PYTHONPATH", "KUBEBUILDER_ASSETS")


class Check(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """A check of a service: an HTTP request, a connection or a command."""

    url: str = ""
    """`http://…`, `https://…` or `tcp://HOST:PORT`. Without `ca_file`, any certificate is
    accepted."""
    command: tuple[str, ...] = ()
    """Succeeds with exit code 0. Used if `url` is empty."""
    status: int = 0
    """Expected status of the HTTP answer; 0 = any from 200 to 399."""
    contains: str = ""
    """Text that the body of the HTTP answer must contain."""
    body: str = ""
    """JSON to POST; "" = the request is a GET."""
    token_file: str = ""
    """The request has the bearer token in this file. Then `ca_file` is needed too."""
    ca_file: str = ""
    """The certificate must be signed by this authority."""
    every_ms: float = 100.0
    timeout_ms: float = 1_000.0


class ServiceSettings(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One service, as it is stored, and sent to the supervisor."""

    name: str
    run: tuple[str, ...] = ()
    container: str = ""
    """A container that runs already, instead of a program: its name or ID, if need be after that
    of its engine, such as `podman:shop-1`."""
    port: int = 0
    """0 = a free one, which is then kept; for a container, the first that it publishes."""
    directory: str = "/"
    environment: dict[str, str] = {}
    """Variables in addition to those of the supervisor and of the cluster."""
    ready: Check | None = None
    """None = the service is ready as soon as it runs."""
    ready_timeout_ms: float = 10_000.0
    probe: Check | None = None
    """Repeated to measure outages; None = they are not measured."""
    probes: dict[str, Check] = {}
    """Several probes by name, instead of one."""
    restart: RestartPolicy = "never"
    depends_on: tuple[str, ...] = ()
    """Services that are started before it, and stopped after it."""
    parts: str = ""
    """A pattern of names, such as `fake-*`, for which the service itself takes commands
    (`cluster.management.parts`)."""
    caches: bool = False
    """It keeps a copy of the keys, and has to start again after a restore."""

    @property
    def all_probes(self) -> Mapping[str, Check]:
        """Its probes by name. An only one has the name ""."""
        return self.probes if self.probe is None else {"": self.probe, **self.probes}


def shell_variables() -> dict[str, str]:
    """The variables of this process that decide which program a command runs.

    The folder of `conclave` is last on PATH, so it is found without its virtual environment.
    """
    found = {name: os.environ[name] for name in SHELL_VARIABLES if name in os.environ}
    places = [found.get("PATH", os.defpath), os.path.dirname(sys.executable)]
    return found | {"PATH": os.pathsep.join(places)}


def build_settings(
    name: str,
    run: str | Sequence[str] = (),
    *,
    container: str = "",
    port: int = 0,
    directory: str | os.PathLike[str] = ".",
    env: Mapping[str, str] | None = None,
    ready: str | None = None,
    ready_timeout_ms: float = 10_000.0,
    probe: str | Mapping[str, str] | None = None,
    every_ms: float = 100.0,
    probe_timeout_ms: float = 1_000.0,
    restart: RestartPolicy = "never",
    depends_on: Sequence[str] = (),
) -> ServiceSettings:
    """Return the settings of a service from commands and checks as they are typed.

    A text is a command of the shell. A list of words is run as it is.

    Args:
        probe: one check, or several by name.

    Raises:
        BadRequest: a command cannot be read.
    """
    texts = {} if probe is None else {"": probe} if isinstance(probe, str) else probe
    probes = {
        each: read_check(text, every_ms=every_ms, timeout_ms=probe_timeout_ms)
        for each, text in texts.items()
    }
    return ServiceSettings(
        name=name,
        run=shell_command(run) if isinstance(run, str) else tuple(run),
        container=container,
        port=port,
        directory=os.path.abspath(directory),
        environment=shell_variables() | dict(env or {}),
        ready=None if ready is None else read_check(ready),
        ready_timeout_ms=ready_timeout_ms,
        probe=probes.pop("", None),
        probes=probes,
        restart=restart,
        depends_on=tuple(depends_on),
    )


def start_order(needs: Mapping[str, Sequence[str]]) -> list[str]:
    """The names in the given order, but each after those that it needs.

    Args:
        needs: name → names. Those that are not among the keys are left out.

    Raises:
        BadRequest: some need each other.
    """
    found = list[str]()

    def add(name: str, above: tuple[str, ...]) -> None:
        if name in above:
            raise BadRequest(f"these services need each other: {' → '.join((*above, name))}")
        if name in needs and name not in found:
            for needed in needs[name]:
                add(needed, (*above, name))
            found.append(name)

    for name in needs:
        add(name, ())
    return found


def read_check(text: str, *, every_ms: float = 100.0, timeout_ms: float = 1_000.0) -> Check:
    """A check as it is typed: a URL or a command.

    Raises:
        BadRequest: it is neither.
    """
    if not URL.match(text):
        return Check(command=shell_command(text), every_ms=every_ms, timeout_ms=timeout_ms)
    return Check(url=text, every_ms=every_ms, timeout_ms=timeout_ms)


def shell_command(text: str) -> tuple[str, ...]:
    """The words that run a text by the shell.

    The shell expands `${NAME}` from the environment, so that no value becomes code. `conclave`
    stands for this installation, even if it is not on PATH.

    Raises:
        BadRequest: the text is empty, or the shell cannot read it.
    """
    if not text.strip():
        raise BadRequest(
            "the command is empty", hint="a command such as `python service.py {port}`"
        )
    with suppress(OSError):
        read = subprocess.run([SHELL, "-n", "-c", text], capture_output=True, check=False)
        if read.returncode:
            reason = read.stderr.decode(errors="replace").strip()
            raise BadRequest(f"cannot read the command {text!r}: {reason}", hint="quote it")
    if OWN_COMMAND.search(text):
        own = shlex.join(python_command("conclave.tools.cli"))
        text = f'conclave() {{ {own} "$@"; }}\n{text}'
    return SHELL, "-c", text


def command_text(command: Sequence[str]) -> str:
    """A command as a message names it."""
    return command[2].rpartition("\n")[2] if command[:2] == (SHELL, "-c") else command[0]


def validate(settings: ServiceSettings) -> None:
    """Check all settings.

    Raises:
        BadRequest: one is invalid; with the reason.
    """
    name = settings.name
    if not NAME.fullmatch(name) or TAKEN_NAME.fullmatch(name) or name in WORDS:
        raise BadRequest(
            f"a service cannot be called {name!r}",
            hint="up to 32 of a-z 0-9 - _; names of nodes and selectors are taken",
        )
    if settings.container:
        _validate_container(settings)
    elif not settings.run or not settings.run[0]:
        raise BadRequest(
            f"service {name} has no command",
            hint=f"conclave service add {name} --run COMMAND, in a file the key `run`",
        )
    if not 0 <= settings.port < 1 << 16:
        raise BadRequest(f"{settings.port} is no port", hint="0 chooses a free one")
    if name in settings.depends_on:
        raise BadRequest(f"service {name} needs itself")
    if len(settings.probes) > PROBES_MAX:
        raise BadRequest(f"service {name} has more than {PROBES_MAX} probes")
    for each in settings.probes:
        if not PROBE_NAME.fullmatch(each):
            raise BadRequest(
                f"a probe of service {name} cannot be called {each!r}",
                hint="up to 32 of a-z 0-9 - _, such as read or write",
            )
    if settings.ready is not None:
        _validate_check(f"ready of service {name}", settings.ready)
    for each, check in settings.all_probes.items():
        _validate_check(f"probe {each} of service {name}".replace("  ", " "), check)


def _validate_container(settings: ServiceSettings) -> None:
    """Refuse settings that conclave would have to change in a container."""
    if settings.run:
        raise BadRequest(f"service {settings.name} has a command and a container", hint="take one")
    if settings.restart != "never":
        raise BadRequest(
            f"service {settings.name}: the engine decides whether it restarts a container",
            hint="leave out the setting `restart`",
        )


def _validate_check(title: str, check: Check) -> None:
    if not check.url and not check.command:
        raise BadRequest(f"{title} has no URL and no command", hint="http://127.0.0.1:{port}/")
    if check.url:
        try:
            parts = urlsplit(check.url.replace(PORT, "1"))
            well = parts.scheme in {"http", "https", "tcp"} and parts.hostname and parts.port != 0
            well = well and (parts.scheme != "tcp" or parts.port is not None)
        except ValueError:
            well = False
        if not well:
            raise BadRequest(
                f"{title}: cannot ask {check.url!r}",
                hint="http://HOST:PORT/PATH, tcp://HOST:PORT, or a command",
            )
    if check.every_ms < EVERY_MS_MIN or check.timeout_ms <= 0:
        raise BadRequest(f"{title}: the shortest interval is {EVERY_MS_MIN} ms")
    if check.timeout_ms / check.every_ms > CHECKS_AT_ONCE_MAX:
        raise BadRequest(
            f"{title}: too many checks at once",
            hint=f"the time-out may be {CHECKS_AT_ONCE_MAX} times the interval",
        )


def filled(words: Sequence[str], port: int) -> list[str]:
    """Words with `{port}` replaced. Other braces are left alone."""
    return [word.replace(PORT, str(port)) for word in words]
