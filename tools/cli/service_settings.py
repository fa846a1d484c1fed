"""Services of the settings files: `[services.NAME]` in `conclave.toml`, which `up` starts."""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec.structs import replace

from conclave.cluster.client.client import SERVICE_MS
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.document import service_rows
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.service_settings.command import SHELL_VARIABLES, command_text
from conclave.cluster.model.service_settings.settings import ServiceSettings, start_order
from conclave.cluster.model.service_settings.validation import validate
from conclave.cluster.model.state import DOWN
from conclave.cluster.services.stored import STORED, read_services, replace_services
from conclave.cluster.settings.config import ClusterConfig, paths_of
from conclave.duration import parse_duration
from conclave.progress import report
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.settings.service_declaration import declare
from conclave.tools.terminal.view.table import printable

DOWN_WORDS = frozenset(state.value for state in DOWN)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from conclave.cluster.client.client import ClusterClient
    from conclave.cluster.model.document import StatusDocument


def prepare(config: ClusterConfig, services: Sequence[ServiceSettings]) -> None:
    """Before a stopped cluster starts, update its stored services from `conclave.toml`.

    Otherwise it would start the programs of the last `up`, perhaps those of another checkout.

    Raises:
        Conflict: the stored services cannot be read.
    """
    path = paths_of(config).data / STORED
    if path.exists() and describe(config.name).state != "running":
        try:
            replace_services(path, services)
        except (OSError, ValueError) as error:
            raise Conflict(f"cannot use {path}: {error}") from error


def start_services(
    session: Session,
    client: ClusterClient,
    status: StatusDocument,
    services: Sequence[ServiceSettings],
    *,
    launched: bool,
) -> None:
    """Start the services of `conclave.toml`, each when the one before is ready.

    Args:
        launched: the cluster has just been started. Then wait for its other services too.

    Raises:
        ClusterError: services did not start; the others have.
    """
    rows = service_rows(status)
    wanted = {settings.name: settings for settings in services}
    stored = stored_settings(status) if rows else {}
    others = [name for name in stored if launched and name in rows and name not in wanted]
    needs = {name: tuple[str, ...]() for name in others}
    needs |= {name: (*each.depends_on, *each.group) for name, each in wanted.items()}
    failures = list[ClusterError]()
    for name in start_order(needs):
        settings, before = wanted.get(name), stored.get(name)
        running = name in rows and rows[name]["state"] not in DOWN_WORDS
        other = difference(settings, before) if settings and before and not launched else ""
        if other and running:
            renew = then(command("service.rm", name), command("up")).on(client.name)
            session.note(f" ! service {name} {other}; to replace it: {renew}")
            continue
        try:
            if other:
                client.service_rm(name)
            if settings is not None and (other or name not in rows):
                client.add_service(settings)
            else:
                ready_ms = before.ready_timeout_ms if before is not None else 0
                client.call("start", deadline_ms=int(ready_ms) + SERVICE_MS, nodes=[name])
        except ClusterError as error:
            error.message = error.message.removeprefix(f"{name}: ")
            session.note(printable(f" ✗ {error.message}"))
            failures.append(error)
        else:
            session.note(f" ✓ service {name}")
            report("starting the services", 0)
    if failures:
        failures[0].message = f"the cluster is running, but {failures[0].message}"
        raise failures[0]


def stored_settings(status: StatusDocument) -> dict[str, ServiceSettings]:
    """The settings of the cluster's services. Those that it is just adding are missing."""
    with suppress(OSError, ValueError):
        found = read_services(Path(status["directory"]) / STORED)
        return {each.settings.name: each.settings for each in found}
    return {}


def difference(wanted: ServiceSettings, found: ServiceSettings) -> str:
    """How a running service differs from the one that `up` should start; "" = it does not.

    The variables that come from the shell of `up` count only if PATH finds another program.
    """
    if wanted.directory != found.directory:
        return f"is running in {found.directory}"
    if program_of(wanted) != program_of(found):
        return f"is running {program_of(found)}"
    return "still uses its previous settings" if own_part(wanted) != own_part(found) else ""


def program_of(settings: ServiceSettings) -> str | None:
    """The program that the first word of a command finds on its PATH, or the container."""
    if settings.container:
        return f"container {settings.container}"
    words = command_text(settings.run).split() if settings.run else []
    return shutil.which(words[0], path=settings.environment.get("PATH")) if words else None


def own_part(settings: ServiceSettings) -> ServiceSettings:
    """The settings without those that depend on the shell of `up`."""
    own = {
        name: value for name, value in settings.environment.items() if name not in SHELL_VARIABLES
    }
    return replace(settings, environment=own)


def configured(name: str, table: object) -> ServiceSettings:
    """The service of a table `[services.NAME]`; its keys are the options of `service add`.

    Raises:
        Failure: a key is unknown, or its value cannot be read.
    """
    try:
        keys = msgspec.convert(table, dict[str, Any])
        settings = declare(name, keys, lambda text: parse_duration(str(text)))
        validate(settings)
    except (ValueError, BadRequest) as error:
        raise Failure(
            f"[services.{name}] in the settings file: "
            + str(error).removeprefix(f"service {name}: "),
            code=Exit.USAGE,
            hint=Hint(
                "add a [services.NAME] section with run = 'COMMAND' or container = 'NAME'; ",
                command("service.add", help=True),
                " shows the other keys",
            ),
        ) from error
    return settings
