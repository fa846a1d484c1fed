"""Reads and installs the manifests of a drill or a scenario: the key `kubernetes.install`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.hints import command
from conclave.tools.kube.manifests.install import Installation
from conclave.tools.kube.manifests.prepare import Manifests, prepare
from conclave.tools.kube.manifests.read import read_source
from conclave.tools.kube.stand_in.namespaces import refusal
from conclave.tools.kube.stand_in.report import image_reports, read_report
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.service import replicas_of
from conclave.tools.scenario.plan.variable import for_shell, variables_in


def read_manifests(drill: Drill, *, has_objects: bool = False) -> Manifests:
    """Return the manifests, adapted to the drill's services.

    Args:
        has_objects: the control plane may have Deployments already.

    Raises:
        ClusterError: they cannot be read, or lack the Deployment of a service.
    """
    sources = drill.kubernetes.install if drill.kubernetes else ()
    objects = [each for it in sources for each in read_source(it, for_shell(it), variables_in(it))]
    stand_ins = {it.deployment: it.replicas or 1 for it in drill.services.values() if it.deployment}
    is_complete = not (drill.setup or has_objects)
    found = Manifests()
    if objects and drill.kubernetes:
        found = prepare(objects, stand_ins, is_complete=is_complete, images=drill.kubernetes.images)
    if stand_ins and refusal():
        found.notes.append(
            f"{refusal()}, so a service with 'deployment' has no in-cluster configuration, no"
            f" --leader-elect and no ports of its own; see {command('doctor')}"
        )
    return found


def stand_in_notes(drill: Drill, client: ClusterClient) -> list[str]:
    """Return how the last start of each stand-in differed from a container's."""
    has_images = bool(drill.kubernetes and drill.kubernetes.images)
    names = []
    for name, plan in drill.services.items():
        if plan.deployment or has_images:
            names += replicas_of(name, plan)
    if not (names or has_images):
        return []
    status = client.status()
    return read_report(status, *names, *(image_reports(status) if has_images else ())).notes


@contextmanager
def installing(
    manifests: Manifests,
    client: ClusterClient,
    say: Callable[[str], None],
    exits: ExitStack | None = None,
) -> Iterator[None]:
    """Install the manifests around a block that performs `setup`.

    Args:
        say: gets the notes.
        exits: closes when the services have stopped; None = the control plane ends with them.

    Raises:
        ClusterError: the API server has refused an object.
    """
    for note in manifests.notes:
        say(note)
    if not manifests.objects:
        yield
        return
    installation = Installation(manifests, client, say)
    if exits is not None:
        exits.callback(installation.remove_webhooks)
    installation.apply()
    yield
    installation.enforce_webhooks()
