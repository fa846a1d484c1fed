"""Turns an object into paths and values, and applies the *fixed masks*.

    spec.replicas                            3
    metadata.labels[example.com/tier]        "db"
    status.conditions[type=Ready].status     "True"

Items of a list are found by their `name` or `type`, and a list of plain values is sorted. So their
order does not count, except in `ORDERED`. An empty list or mapping is the same as none.
"""

from __future__ import annotations

import hmac
import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from hashlib import sha256
from typing import Any, Final, TypeAlias

from conclave.cluster.host.digest_key import digest_key
from conclave.tools.explore.objects.helm import REVISION_FIELDS, release_prefix
from conclave.tools.explore.objects.kinds import (
    CLAIM,
    CORE,
    DEFINITION,
    JOB,
    POD,
    SECRET,
    SERVICE,
    STATEFUL_SET,
    GroupKind,
)
from conclave.tools.explore.objects.timers import late_fields

Fields: TypeAlias = Mapping[str, str]
"""Values as JSON, by their path."""

WORD: Final = re.compile(r"[A-Za-z0-9_-]+")
NUMBER: Final = re.compile(r'"?([0-9]{1,20})"?')
ITEM_KEYS: Final = ("name", "type")
ORDERED: Final = (".command", ".args", ".initContainers")
COUNTER: Final = re.compile(r"(?:resourceVersion|[gG]eneration)$")
"""Keys, at any depth, whose numbers count writes."""
OBSERVED: Final = re.compile(
    r"(?i)(?:^status\.|observed|seen|reconciled|applied|handled|processed|synced|successful|ready"
    r"|current)_?generation$"
)
"""Keys in a status that have the generation which the controller has seen."""
CONDITION: Final = re.compile(r"status\.conditions\[type=(?P<type>[^]]*)\]")
FALSE: Final = '"False"'
ANNOTATIONS: Final = "metadata.annotations"
LAST_APPLIED: Final = f"{ANNOTATIONS}[kubectl.kubernetes.io/last-applied-configuration]"
CURRENT_GENERATION: Final = '"the current one"'
OLD_GENERATION: Final = '"an old one"'
OF_WORKLOADS: Final = (
    "metadata.annotations[deployment.kubernetes.io/revision]",
    "metadata.annotations[deprecated.daemonset.template.generation]",
    "status.collisionCount",
    "status.conditions",
)
ALWAYS_MASKED: Final = ("kind", "metadata.managedFields", "metadata.uid")
MASKED: Final[Mapping[GroupKind, Sequence[str]]] = {
    GroupKind("apps", "Deployment"): OF_WORKLOADS,
    GroupKind("apps", "DaemonSet"): OF_WORKLOADS,
    STATEFUL_SET: OF_WORKLOADS,
    JOB: ("status.uncountedTerminatedPods",),
    GroupKind("batch", "CronJob"): ("status",),
    GroupKind("autoscaling", "HorizontalPodAutoscaler"): ("status",),
    GroupKind(CORE, "Node"): ("status",),
    POD: (
        "spec.nodeName",
        *(f"status.{key}" for key in ("hostIP", "hostIPs", "podIP", "podIPs", "conditions")),
        *(f"status.{key}Statuses" for key in ("container", "initContainer")),
    ),
    CLAIM: ("metadata.annotations[volume.kubernetes.io/selected-node]",),
}
"""These fields say where a pod runs or by which way a state was reached, or follow a clock."""
EARLIER_FINALIZER: Final = "conclave.test/earlier-client"
OTHER_FINALIZER: Final = "conclave.test/other-client"
INJECTED_FINALIZERS: Final = frozenset({EARLIER_FINALIZER, OTHER_FINALIZER})
"""Those of the fault `conflict`. They may stay on an object for several steps."""
RANDOM_PORTS: Final = frozenset({"nodePort", "healthCheckNodePort"})


@lru_cache(maxsize=2_048)
def fields_of(kind: GroupKind, text: str) -> Fields:
    """Return the fields of an object in JSON."""
    found = {path: it for path, it in _all_fields(kind, text).items() if not _is_counter(path, it)}
    random = (it for it in found if kind == SERVICE and it.rpartition(".")[2] in RANDOM_PORTS)
    return found | dict.fromkeys(random, '"a port"')


@lru_cache(maxsize=2_048)
def stored_fields(kind: GroupKind, text: str) -> Fields:
    """Return the fields whose changes within one run mean something: those outside the status."""
    skipped = (
        "status.",
        "status[",
        "metadata.creationTimestamp",
        "metadata.generation",
        LAST_APPLIED,
    )
    return {
        path: it for path, it in _all_fields(kind, text).items() if not path.startswith(skipped)
    }


@lru_cache(maxsize=512)
def without_schemas(definition: str) -> str:
    """Return a CRD with a digest for its versions, which may have megabytes of text."""
    document = json.loads(definition)
    spec = document.get("spec") or {}
    return json.dumps(document | {"spec": spec | {"versions": _digest(spec.get("versions"))}})


def _is_counter(path: str, value: str) -> bool:
    return bool(NUMBER.fullmatch(value) and COUNTER.search(path.removesuffix("]")))


def _all_fields(kind: GroupKind, text: str) -> dict[str, str]:
    document = json.loads(text)
    if kind.kind == SECRET.kind:  # in any group, because a custom Secret may hold passwords too
        document["data"] = _digests(document.get("data"), _keyed_digest)
    elif kind == DEFINITION:  # too large to show
        document["spec"] = _digests(document.get("spec"), _digest)
    if finalizers := document["metadata"].get("finalizers"):
        own = [each for each in finalizers if each not in INJECTED_FINALIZERS]
        document["metadata"]["finalizers"] = own
    masked = frozenset((*ALWAYS_MASKED, *MASKED.get(kind, ()), *late_fields(kind, document)))
    if release_prefix(kind, document["metadata"].get("name", "")):
        masked |= {*REVISION_FIELDS}
    found, generation = dict[str, str](), document["metadata"].get("generation", 0)
    for path, value in _flat("", document, masked):
        key, number = path.removesuffix("]"), NUMBER.fullmatch(value)
        if number and path.startswith("status") and OBSERVED.search(key):
            found[path] = OLD_GENERATION if int(number[1]) < generation else CURRENT_GENERATION
        elif kind.kind == SECRET.kind and path.startswith(ANNOTATIONS) and "{" in value:
            # kubectl and kopf keep a copy of the data there.
            found[path] = _json(_keyed_digest(value))
        else:
            found[path] = value
    return found


def _flat(path: str, value: Any, masked: frozenset[str]) -> Iterator[tuple[str, str]]:
    if path in masked or value in (None, [], {}):
        return
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _flat(path_to(path, key), item, masked)
    elif not isinstance(value, list):
        yield path, _json(value)
    elif any(isinstance(each, dict | list) for each in value):
        labels = _labels(value)
        if path.endswith(ORDERED):
            yield path, _json(labels)
        for label, item in zip(labels, value, strict=True):
            yield from _flat(f"{path}[{label}]", item, masked)
    else:
        yield path, _json(value if path.endswith(ORDERED) else sorted(value, key=_json))


def path_to(parent: str, key: str) -> str:
    """Return the path of a key in a mapping."""
    if not WORD.fullmatch(key):
        return f"{parent}[{key}]"
    return f"{parent}.{key}" if parent else key


def _labels(items: Sequence[Any]) -> list[str]:
    for key in ITEM_KEYS:
        if all(isinstance(each, dict) and key in each for each in items):
            labels = [f"{key}={each[key]}" for each in items]
            if len(set(labels)) == len(labels):
                return labels
    return [str(place) for place in range(len(items))]


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, sort_keys=True)


def _digests(value: object, digest: Callable[[object], str]) -> object:
    """Hide a field's content. The keys of a mapping stay readable."""
    if isinstance(value, dict):
        return {key: digest(each) for key, each in value.items()}
    return None if value in (None, []) else digest(value)


def _keyed_digest(value: object) -> str:
    """Without the key, a guessed password cannot be checked. All jobs of a search share it."""
    digest = hmac.digest(digest_key(), _json(value).encode(errors="replace"), "sha256")
    return f"sha256:{digest.hex()[:8]}"


def _digest(value: object) -> str:
    return f"sha256:{sha256(_json(value).encode(errors='replace')).hexdigest()[:8]}"
