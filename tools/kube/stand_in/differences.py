"""Names the parts of a pod that a stand-in does not imitate. Pure.

The tables list the fields that need no note, so a field of a newer Kubernetes gets one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.stand_in.container import WITH_FILES, Container, is_file, kind_of_volume
from conclave.tools.kube.stand_in.pod import KINDS, sources_of

OF_POD: Final = frozenset(
    {
        *("containers", "initContainers", "volumes", "hostname", "subdomain", "hostAliases"),
        *("serviceAccount", "serviceAccountName", "automountServiceAccountToken"),
        "enableServiceLinks",
        # A program cannot see these.
        *("affinity", "nodeName", "nodeSelector", "tolerations", "topologySpreadConstraints"),
        *("priority", "priorityClassName", "preemptionPolicy", "schedulerName", "schedulingGates"),
        *("imagePullSecrets", "os", "overhead", "readinessGates", "restartPolicy"),
        "terminationGracePeriodSeconds",
    }
)
OF_CONTAINER: Final = frozenset(
    {
        *("name", "command", "args", "workingDir", "env", "envFrom", "ports", "volumeMounts"),
        *("readinessProbe", "lifecycle", "resources"),
        # A program cannot see these.
        *("image", "imagePullPolicy", "resizePolicy"),
        *("terminationMessagePath", "terminationMessagePolicy"),
    }
)
OF_IMAGE: Final = OF_CONTAINER | {"startupProbe", "livenessProbe"}
OF_MOUNT: Final = frozenset({"name", "mountPath", "readOnly", "subPath", "subPathExpr"})
OF_SOURCE: Final = frozenset({*KINDS, "downwardAPI", "serviceAccountToken"})
OF_VARIABLE: Final = frozenset({*KINDS, "fieldRef", "resourceFieldRef"})
DEFAULTS: Final = {"dnsPolicy": "ClusterFirst", "mountPropagation": "None"}


def left_out(container: Container) -> Iterator[str]:
    """Yield a sentence for each part of the pod that a stand-in lacks."""
    for title, _ in _other_containers(container):
        yield f"the {title} does not run"
    if container.arguments is None:
        yield "its command is a script, which does not run; add the arguments to your command"
    for kind in (
        ("startup", "readiness", "liveness") if container.replaces_image else ("readiness",)
    ):
        if "exec" in (container.spec.get(f"{kind}Probe") or {}):
            yield f"its {kind} probe is a command, which does not run"
    if container.spec.get("lifecycle"):
        yield "its lifecycle hooks do not run"
    if fields := sorted(set(_ignored_fields(container))):
        yield f"these fields are not imitated: {', '.join(fields)}"


def of_empty_volume(volume: Document, path: Path) -> Iterator[str]:
    """Yield a sentence if a new, empty volume is mounted instead of one that may have files."""
    kind = kind_of_volume(volume)
    if kind not in (*WITH_FILES, "emptyDir", "ephemeral", "persistentVolumeClaim"):
        replacement = "file" if is_file(volume) else "directory"
        yield f"an empty {replacement} replaces the {kind} volume at {path}"


def missing_content(container: Container, volume: Document, path: Path) -> str | None:
    """Return a sentence if a container that does not run could have filled this volume."""
    if kind_of_volume(volume) in WITH_FILES:
        return None
    if container.replaces_image:
        remedy = f"let your command write them to {path}"
    else:
        remedy = f"supply them with --file {path}=DIRECTORY or the service's 'files'"
    for title, spec in _other_containers(container):
        for mount in spec.get("volumeMounts") or ():
            if mount["name"] == volume["name"] and not mount.get("readOnly"):
                return (
                    f"the {title} does not fill the volume {volume['name']}; if the program needs"
                    f" its files, {remedy}"
                )
    return None


def _other_containers(container: Container) -> Iterator[tuple[str, Document]]:
    pod = container.template["spec"]
    for spec in pod.get("initContainers") or ():
        yield f"init container {spec['name']}", spec
    for spec in pod["containers"]:
        if spec["name"] != container.spec["name"]:
            yield f"container {spec['name']}", spec


def _ignored_fields(container: Container) -> Iterator[str]:
    spec = container.spec
    yield from _other_fields(container.template["spec"], OF_POD)
    yield from _other_fields(spec, OF_IMAGE if container.replaces_image else OF_CONTAINER)
    yield from _other_fields(spec.get("resources") or {}, frozenset({"requests"}), "resources.")
    for entry in spec.get("env") or ():
        yield from _other_fields(entry.get("valueFrom") or {}, OF_VARIABLE, "env.valueFrom.")
    for mount, volume in container.mounts():
        yield from _other_fields(mount, OF_MOUNT, "volumeMounts.")
        yield from _other_fields(volume.get("emptyDir") or {}, frozenset(), "emptyDir.")
        for source in sources_of(volume) if "projected" in volume else ():
            yield from _other_fields(source, OF_SOURCE, "projected.")


def _other_fields(
    fields: Mapping[str, object], known: frozenset[str], prefix: str = ""
) -> Iterator[str]:
    for name, value in fields.items():
        if name not in known and value and value != DEFAULTS.get(name):
            yield prefix + name
