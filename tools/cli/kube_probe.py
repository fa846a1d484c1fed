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
from conclave.tools.click_types import duration

if TYPE_CHECKING:
    from conclave.tools.kube.client import KubeClient

SERVICES = ("create", "get", "list", "watch", "reconcile")


@click.command("probe", cls=Command, short_help="Use the API server in a drill.")
@click.option(
    "--port",
    type=click.IntRange(1, 65_535),
    default=lambda: os.environ.get("PORT"),
    help="To listen on.  [default: the variable PORT, which services have]",
)
@click.option(
    "--replicas", type=click.IntRange(1), default=10, show_default=True, help="Pods of the rollout."
)
@click.option(
    "--timeout",
    type=duration,
    default="2m",
    show_default=True,
    help="Time that the rollout may take until `check`.",
)
@click.option(
    "--object",
    "path",
    metavar="PATH",
    help="For `reconcile`, such as /apis/example.com/v1/namespaces/default/databases/mine.",
)
@click.option(
    "--field",
    default="spec.replicas",
    show_default=True,
    help="Field of the object that becomes 1 and 2 in turns.",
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
    action: str,
) -> None:
    """Use the API server as kubectl does. Drill files have these commands.

    `create`, `get`, `list` and `watch` are services, which repeat such a request. They answer GET
    http://127.0.0.1:PORT/ when the API server has answered them.

    `reconcile` is a probe of an operator: it changes an object, and waits until the operator has
    seen that (status.observedGeneration). `operator` is a small example of one.

    `rollout` begins to replace the
    pods of a deployment. `check` waits until they are replaced, and fails if a write was lost or
    the watch has missed or repeated an event.
    """
    import asyncio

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
        raise click.UsageError(f"{action} needs --port")
    else:
        from conclave.tools.kube.probe.service import Asked, User, serve

        asked = Asked(path, field) if path else Asked()
        asyncio.run(serve(User(client, action, asked), port))


def kube_client(session: Session) -> KubeClient:
    """A client of the cluster's API server.

    Raises:
        NoControlPlane: the cluster has none.
    """
    from conclave.tools.kube.client import KubeClient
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
    text = f"the rollout is complete, the watch has told of each write once; {text}"
    session.done({"schema": "conclave/kube-check.v1", "summary": text}, [text])
