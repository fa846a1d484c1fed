"""`conclave kube pod`: changes what a pod does on a fake node, which only simulates containers."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import click

from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.kube_probe import kube_client

if TYPE_CHECKING:
    from conclave.tools.kube.client.client import KubeClient

LOOP_S = "1s"
"""The containers of a crash loop run for this time."""


@click.command("pod", cls=Command, short_help="Simulate a pod failure on a fake node.")
@click.option("-n", "--namespace", default="default", show_default=True, help="Pod namespace.")
@click.option("--fail", is_flag=True, help="Terminate the pod's containers now.")
@click.option("--crash-loop", is_flag=True, help="Terminate containers 1 s after each start.")
@click.option(
    "--code",
    type=click.IntRange(0, 255),
    default=1,
    show_default=True,
    help="Container exit code for --fail and --crash-loop.",
)
@click.option("--ready/--not-ready", default=None, help="Set the readiness probe result.")
@click.option("--evict", is_flag=True, help="Evict the pod from its node.")
@click.option("--heal", is_flag=True, help="Stop the crash loop and restore readiness.")
@click.argument("name")
@pass_session
def pod_command(session: Session, /, name: str, namespace: str, **chosen: Any) -> None:
    """Change the behaviour of a pod on a fake node. Kubernetes reacts as it would to a real pod.

    To configure all pods of a Deployment or Job, annotate its pod template: conclave/start-after,
    conclave/init-exit-after, conclave/init-exit-code, conclave/exit-after, conclave/exit-code,
    conclave/ready, conclave/stop-after, conclave/evict-after and conclave/logs.
    """
    import asyncio

    if not any(value for key, value in chosen.items() if key != "code") and chosen["ready"] is None:
        raise click.UsageError("specify --fail, --crash-loop, --not-ready, --evict or --heal")
    exits = chosen["crash_loop"] or (chosen["fail"] and not chosen["evict"])
    if chosen["code"] != 1 and not exits:
        text = "--code only applies to --crash-loop, and to --fail without --evict"
        session.note(f"{session.err('warning:', 'yellow', 'bold')} {text}")
    client = kube_client(session)
    asyncio.run(change(client, f"/api/v1/namespaces/{namespace}/pods/{name}", chosen))
    document = {"schema": "conclave/kube-pod.v1", "namespace": namespace, "pod": name}
    session.done(document, [f"{namespace}/{name} changed"])


async def change(client: KubeClient, path: str, chosen: dict[str, Any]) -> None:
    """Change the annotations and the status of a pod.

    Raises:
        KubeError: there is no such pod, or the API server does not answer.
        Failure: the pod does not run.
    """
    from conclave.tools.kube.client.client import MERGE
    from conclave.tools.kube.fake_behaviour import PREFIX
    from conclave.tools.kube.fake_nodes.pod_status import evicted_status, exited_status

    lasting: dict[str, str | None] = {}
    if chosen["heal"]:
        lasting |= {"exit-after": None, "exit-code": None, "ready": None}
    if chosen["crash_loop"]:
        lasting |= {"exit-after": LOOP_S, "exit-code": str(chosen["code"])}
    if chosen["ready"] is not None:
        lasting["ready"] = "true" if chosen["ready"] else "false"
    if lasting:
        annotations = {PREFIX + key: value for key, value in lasting.items()}
        await client.patch(path, {"metadata": {"annotations": annotations}}, MERGE)
    if not (chosen["fail"] or chosen["evict"]):
        return
    pod, now = await client.get(path), datetime.now(UTC)
    if pod["status"]["phase"] != "Running":
        raise Failure(
            f"pod is not running: its phase is {pod['status']['phase']}", code=Exit.CONFLICT
        )
    status = (
        evicted_status(pod, now) if chosen["evict"] else exited_status(pod, now, chosen["code"])
    )
    await client.patch(f"{path}/status", {"status": status})
