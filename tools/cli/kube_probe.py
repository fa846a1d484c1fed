"""`conclave kube probe`: simulated users of kubectl, for drills."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

import click

from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.click_types import duration

if TYPE_CHECKING:
    from conclave.tools.kube.client.client import KubeClient

SERVICES = ("create", "get", "list", "watch", "reconcile")


@click.command("probe", cls=Command, short_help="Probe the API server during a drill.")
@click.option(
    "--port",
    type=click.IntRange(1, 65_535),
    default=lambda: os.environ.get("PORT"),
    help="Port to listen on.  [default: $PORT, which is set for every service]",
)
@click.option(
    "--replicas",
    type=click.IntRange(1),
    default=10,
    show_default=True,
    help="Number of pods in the rollout.",
)
@click.option(
    "--timeout",
    type=duration,
    default="2m",
    show_default=True,
    help="Time that `check` waits for the rollout to complete.",
)
@click.option(
    "--object",
    "path",
    metavar="PATH",
    help="API path of the object that `reconcile` changes, such as "
    "/apis/example.com/v1/namespaces/default/databases/mine.",
)
@click.option(
    "--field",
    default="spec.replicas",
    show_default=True,
    help="Field of the object that `reconcile` changes.",
)
@click.option(
    "--value",
    "values",
    multiple=True,
    help="Value that `reconcile` writes to --field. Repeat for at least two values, which are "
    "used in turn.  [default: 1 and 2]",
)
@click.option(
    "--until",
    metavar="FIELD",
    help="Field that `reconcile` waits on until it contains the new --value. A field whose name "
    "ends with `generation` must reach the object's generation instead.  "
    "[default: status.observedGeneration]",
)
@click.option(
    "--until-object",
    metavar="PATH",
    help="API path of the object that contains the --until field.  [default: the changed object]",
)
@click.option(
    "--until-command",
    metavar="COMMAND",
    help="Wait until this shell command succeeds. The new value is passed in $VALUE.",
)
@click.argument("action", type=click.Choice([*SERVICES, "operator", "rollout", "check"]))
@pass_session
def probe_command(
    session: Session,
    port: int | None,
    replicas: int,
    timeout: float,
    path: str | None,
    field: str,
    values: tuple[str, ...],
    until: str | None,
    until_object: str | None,
    until_command: str | None,
    action: str,
) -> None:
    """Send requests to the API server as kubectl does. Use these commands in drill files.

    `create`, `get`, `list` and `watch` run as services and repeat that request. Each responds to
    GET http://127.0.0.1:PORT/ once the API server has responded.

    `reconcile` probes an operator: it changes an object and waits for the operator to react. It
    exits if the API server does not store the change, or if the condition is already true before
    the change. `operator` runs a small example operator.

    `rollout` starts a rolling update of a Deployment. `check` waits for it to complete, and fails
    if a write was lost or the watch missed or duplicated an event.
    """
    import asyncio

    if until_command and (until or until_object):
        raise click.UsageError("--until-command cannot be combined with --until or --until-object")
    if until_object and not until:
        raise click.UsageError("--until-object requires --until, the field to wait for")
    client = kube_client(session)
    if action == "check":
        asyncio.run(check(session, client, timeout / 1e3))
    elif action == "rollout":
        from conclave.tools.kube.probe.rollout import begin_rollout

        asyncio.run(begin_rollout(client, replicas))
    elif action == "operator":
        from conclave.tools.kube.probe.operator import operate

        asyncio.run(operate(client))
    elif port is None:
        raise click.UsageError(f"{action} requires --port")
    else:
        from conclave.tools.kube.probe.reconcile import Asked
        from conclave.tools.kube.probe.service import User, serve

        default = Asked()
        asked = Asked(
            path=path or default.path,
            field=field,
            values=values or default.values,
            until=until or default.until,
            until_path=until_object or "",
            until_command=until_command or "",
        )
        asyncio.run(serve(User(client, action, asked), port))


def kube_client(session: Session) -> KubeClient:
    """A client of the cluster's API server.

    Raises:
        NoControlPlane: the cluster has none.
    """
    from conclave.tools.kube.client.client import KubeClient
    from conclave.tools.kube.control_plane.address import own_server
    from conclave.tools.kube.control_plane.files import PlaneFiles

    status = connect(session).status()
    return KubeClient(own_server(PlaneFiles(Path(status["directory"])), status["cluster"]))


async def check(session: Session, client: KubeClient, timeout_s: float) -> None:
    """Check what the probe services have recorded, and print their longest times without an answer.

    Raises:
        Failure: a write was lost, the watch was wrong, or the rollout is not complete.
    """
    from conclave.tools.kube.probe.rollout import check_all, summary

    found = await check_all(client, os.environ, timeout_s)
    text = await summary(os.environ)
    if found:
        raise Failure("; ".join(found), code=Exit.VIOLATED, cause=text)
    text = f"the rollout is complete and the watch delivered each write exactly once; {text}"
    session.done({"schema": "conclave/kube-check.v1", "summary": text}, [text])
