"""Names for the protobuf fields that controllers write most. Protobuf itself has only numbers.

Source of the numbers: the files generated.proto of k8s.io/api and k8s.io/apimachinery.
"""

from __future__ import annotations

from functools import cache
from typing import Final, NamedTuple

OBJECT: Final = "1 metadata ObjectMeta"
WITH_SPEC: Final = OBJECT + ", 2 spec {0}Spec, 3 status {0}Status"
MESSAGES: Final = {
    "Object": OBJECT,
    "ObjectWithStatus": OBJECT + ", 2 spec ?, 3 status ?",
    "ObjectMeta": "1 name, 2 generateName, 3 namespace, 5 uid, 6 resourceVersion, 7 generation,"
    " 8 creationTimestamp time, 9 deletionTimestamp time, 11 labels {}, 12 annotations {},"
    " 13 ownerReferences []OwnerReference, 14 finalizers [], 17 managedFields",
    "OwnerReference": "1 kind, 3 name, 4 uid, 5 apiVersion, 6 controller bool,"
    " 7 blockOwnerDeletion bool",
    "LabelSelector": "1 matchLabels {}",
    "Condition": "1 type, 2 status",
    "ConfigMap": OBJECT + ", 2 data {}, 3 binaryData {}, 4 immutable bool",
    "Secret": OBJECT + ", 2 data {}, 3 type, 4 stringData {}, 5 immutable bool",
    "LeaseSpec": "1 holderIdentity, 2 leaseDurationSeconds, 3 acquireTime time, 4 renewTime time,"
    " 5 leaseTransitions",
    "ScaleSpec": "1 replicas",
    "DeploymentSpec": "1 replicas, 2 selector LabelSelector, 3 template Pod, 4 strategy ?,"
    " 5 minReadySeconds, 7 paused bool",
    "ReplicaSetSpec": "1 replicas, 2 selector LabelSelector, 3 template Pod",
    "StatefulSetSpec": "1 replicas, 2 selector LabelSelector, 3 template Pod,"
    " 4 volumeClaimTemplates []PersistentVolumeClaim, 5 serviceName, 7 updateStrategy ?",
    "DaemonSetSpec": "1 selector LabelSelector, 2 template Pod, 3 updateStrategy ?",
    "JobSpec": "1 parallelism, 2 completions, 6 template Pod, 7 backoffLimit, 10 suspend bool",
    "CronJobSpec": "1 schedule, 4 suspend bool, 5 jobTemplate Job",
    "PodSpec": "1 volumes []Volume, 2 containers []Container, 3 restartPolicy,"
    " 4 terminationGracePeriodSeconds, 7 nodeSelector {}, 8 serviceAccountName, 10 nodeName,"
    " 14 securityContext ?, 18 affinity ?, 20 initContainers []Container, 22 tolerations []?",
    "PodStatus": "1 phase, 2 conditions []Condition, 3 message, 4 reason",
    "Volume": "1 name",
    "Container": "1 name, 2 image, 3 command [], 4 args [], 6 ports []ContainerPort,"
    " 7 env []EnvVar, 8 resources ResourceRequirements, 9 volumeMounts []VolumeMount,"
    " 10 livenessProbe ?, 11 readinessProbe ?, 14 imagePullPolicy, 15 securityContext ?,"
    " 19 envFrom []?",
    "ContainerPort": "1 name, 3 containerPort, 4 protocol",
    "EnvVar": "1 name, 2 value, 3 valueFrom ?",
    "ResourceRequirements": "1 limits {}quantity, 2 requests {}quantity",
    "VolumeMount": "1 name, 3 mountPath",
    "ServiceSpec": "1 ports []ServicePort, 2 selector {}, 3 clusterIP, 4 type",
    "ServicePort": "1 name, 2 protocol, 3 port, 4 targetPort ?",
    "PersistentVolumeClaimSpec": "1 accessModes [], 2 resources ResourceRequirements,"
    " 3 volumeName, 5 storageClassName",
    "NodeSpec": "4 unschedulable bool, 5 taints []Taint",
    "NodeStatus": "1 capacity {}quantity, 4 conditions []Condition",
    "Taint": "1 key, 2 value, 3 effect",
}
"""The number, name and type of fields. A string or a number has no type, and `?` is unknown. `[]`
precedes the type of a list's items, and `{}` that of a map's values."""


class FieldName(NamedTuple):
    """One field of a message."""

    name: str
    type: str = ""


@cache
def field_names(message: str) -> dict[int, FieldName]:
    """Return the known fields of a type in `MESSAGES`, by their numbers."""
    text = WITH_SPEC.format(message) if f"{message}Spec" in MESSAGES else MESSAGES.get(message)
    rows = map(str.split, text.split(",") if text else ())
    return {int(number): FieldName(*words) for number, *words in rows}


def message_of(kind: str, *, has_status: bool) -> str:
    """Return the type of an object."""
    if kind in MESSAGES or f"{kind}Spec" in MESSAGES:
        return kind
    return "ObjectWithStatus" if has_status else "Object"
