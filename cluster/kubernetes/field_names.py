"""Names for the protobuf fields that controllers write most. Protobuf itself has only numbers.

Source of the numbers: the files generated.proto of k8s.io/api and k8s.io/apimachinery.
"""

from __future__ import annotations

from functools import cache
from typing import Final, NamedTuple

OBJECT: Final = "1 metadata ObjectMeta"
INLINE: Final = "-"
"""The name of a message whose fields belong to its parent in JSON."""
WITH_SPEC: Final = OBJECT + ", 2 spec {0}Spec, 3 status {0}Status"
MESSAGES: Final = {
    "Object": OBJECT,
    "ObjectWithStatus": OBJECT + ", 2 spec ?, 3 status ?",
    "ObjectMeta": "1 name, 2 generateName, 3 namespace, 5 uid, 6 resourceVersion, 7 generation,"
    " 8 creationTimestamp time, 9 deletionTimestamp time, 11 labels {}, 12 annotations {},"
    " 13 ownerReferences []OwnerReference, 14 finalizers [], 17 managedFields",
    "OwnerReference": "1 kind, 3 name, 4 uid, 5 apiVersion, 6 controller bool,"
    " 7 blockOwnerDeletion bool",
    "LabelSelector": "1 matchLabels {}, 2 matchExpressions []Requirement",
    "Requirement": "1 key, 2 operator, 3 values []",
    "Named": "1 name",
    "ObjectReference": "1 kind, 2 namespace, 3 name, 4 uid, 5 apiVersion, 6 resourceVersion",
    "Event": OBJECT + ", 2 involvedObject ObjectReference, 3 reason, 4 message, 8 count, 9 type",
    "NewEvent": OBJECT + ", 6 action, 7 reason, 8 regarding ObjectReference, 10 note, 11 type",
    "Condition": "1 type, 2 status",
    "ConfigMap": OBJECT + ", 2 data {}, 3 binaryData {}, 4 immutable bool",
    "Secret": OBJECT + ", 2 data {}, 3 type, 4 stringData {}, 5 immutable bool",
    "RangeAllocation": OBJECT + ", 2 range, 3 data",
    "LeaseSpec": "1 holderIdentity, 2 leaseDurationSeconds, 3 acquireTime time, 4 renewTime time,"
    " 5 leaseTransitions",
    "ScaleSpec": "1 replicas",
    "DeploymentSpec": "1 replicas, 2 selector LabelSelector, 3 template Pod, 4 strategy Strategy,"
    " 5 minReadySeconds, 6 revisionHistoryLimit, 7 paused bool, 9 progressDeadlineSeconds",
    "Strategy": "1 type, 2 rollingUpdate ?",
    "ReplicaSetSpec": "1 replicas, 2 selector LabelSelector, 3 template Pod",
    "StatefulSetSpec": "1 replicas, 2 selector LabelSelector, 3 template Pod,"
    " 4 volumeClaimTemplates []PersistentVolumeClaim, 5 serviceName, 6 podManagementPolicy,"
    " 7 updateStrategy Strategy, 8 revisionHistoryLimit, 9 minReadySeconds nonzero,"
    " 10 persistentVolumeClaimRetentionPolicy Retention",
    "Retention": "1 whenDeleted, 2 whenScaled",
    "DaemonSetSpec": "1 selector LabelSelector, 2 template Pod, 3 updateStrategy Strategy",
    "JobSpec": "1 parallelism, 2 completions, 6 template Pod, 7 backoffLimit, 10 suspend bool",
    "CronJobSpec": "1 schedule, 4 suspend bool, 5 jobTemplate Job",
    "PodSpec": "1 volumes []Volume, 2 containers []Container, 3 restartPolicy,"
    " 4 terminationGracePeriodSeconds, 6 dnsPolicy, 7 nodeSelector {}, 8 serviceAccountName,"
    " 10 nodeName, 11 hostNetwork flag, 14 securityContext PodSecurityContext,"
    " 15 imagePullSecrets []Named, 16 hostname, 17 subdomain, 18 affinity Affinity,"
    " 19 schedulerName, 20 initContainers []Container, 21 automountServiceAccountToken bool,"
    " 22 tolerations []Toleration, 24 priorityClassName, 33 topologySpreadConstraints []?",
    "PodSecurityContext": "2 runAsUser, 3 runAsNonRoot bool, 5 fsGroup, 6 runAsGroup",
    "Affinity": "1 nodeAffinity ?, 2 podAffinity ?, 3 podAntiAffinity ?",
    "Toleration": "1 key, 2 operator, 3 value, 4 effect, 5 tolerationSeconds",
    "PodStatus": "1 phase, 2 conditions []Condition, 3 message, 4 reason",
    "Volume": "1 name, 2 - VolumeSource",
    "VolumeSource": "1 hostPath ?, 2 emptyDir ?, 6 secret SecretVolumeSource,"
    " 10 persistentVolumeClaim PersistentVolumeClaimVolumeSource, 16 downwardAPI ?,"
    " 19 configMap ConfigMapVolumeSource, 26 projected ?",
    "SecretVolumeSource": "1 secretName, 3 defaultMode",
    "PersistentVolumeClaimVolumeSource": "1 claimName, 2 readOnly flag",
    "ConfigMapVolumeSource": "1 - Named, 3 defaultMode",
    "Container": "1 name, 2 image, 3 command [], 4 args [], 5 workingDir,"
    " 6 ports []ContainerPort,"
    " 7 env []EnvVar, 8 resources ResourceRequirements, 9 volumeMounts []VolumeMount,"
    " 10 livenessProbe Probe, 11 readinessProbe Probe, 12 lifecycle ?, 13 terminationMessagePath,"
    " 14 imagePullPolicy, 15 securityContext SecurityContext, 19 envFrom []EnvFromSource,"
    " 20 terminationMessagePolicy, 22 startupProbe Probe",
    "SecurityContext": "1 capabilities ?, 2 privileged bool, 4 runAsUser, 5 runAsNonRoot bool,"
    " 6 readOnlyRootFilesystem bool, 7 allowPrivilegeEscalation bool, 8 runAsGroup",
    "Probe": "1 - ProbeHandler, 2 initialDelaySeconds nonzero, 3 timeoutSeconds nonzero,"
    " 4 periodSeconds nonzero, 5 successThreshold nonzero, 6 failureThreshold nonzero",
    "ProbeHandler": "1 exec ExecAction, 2 httpGet HTTPGetAction, 3 tcpSocket TCPSocketAction",
    "ExecAction": "1 command []",
    "HTTPGetAction": "1 path, 2 port intstr, 4 scheme",
    "TCPSocketAction": "1 port intstr",
    "ContainerPort": "1 name, 3 containerPort, 4 protocol",
    "EnvVar": "1 name, 2 value, 3 valueFrom EnvVarSource",
    "EnvVarSource": "1 fieldRef ObjectFieldSelector, 3 configMapKeyRef KeySelector,"
    " 4 secretKeyRef KeySelector",
    "ObjectFieldSelector": "1 apiVersion, 2 fieldPath",
    "KeySelector": "1 - Named, 2 key",
    "EnvFromSource": "1 prefix, 2 configMapRef EnvSource, 3 secretRef EnvSource",
    "EnvSource": "1 - Named",
    "ResourceRequirements": "1 limits {}quantity, 2 requests {}quantity",
    "VolumeMount": "1 name, 2 readOnly flag, 3 mountPath, 4 subPath",
    "ServiceSpec": "1 ports []ServicePort, 2 selector {}, 3 clusterIP, 4 type,"
    " 7 sessionAffinity, 12 healthCheckNodePort nonzero, 13 publishNotReadyAddresses flag,"
    " 18 clusterIPs []",
    "ServicePort": "1 name, 2 protocol, 3 port, 4 targetPort intstr, 5 nodePort nonzero",
    "PersistentVolumeClaimSpec": "1 accessModes [], 2 resources ResourceRequirements,"
    " 3 volumeName, 5 storageClassName, 6 volumeMode",
    "PersistentVolumeSpec": "4 claimRef ObjectReference, 5 persistentVolumeReclaimPolicy",
    "NodeSpec": "4 unschedulable bool, 5 taints []Taint",
    "NodeStatus": "1 capacity {}quantity, 4 conditions []Condition",
    "Taint": "1 key, 2 value, 3 effect",
    "ServiceAccount": OBJECT + ", 3 imagePullSecrets []Named, 4 automountServiceAccountToken bool",
    "Role": OBJECT + ", 2 rules []PolicyRule",
    "ClusterRole": OBJECT + ", 2 rules []PolicyRule",
    "PolicyRule": "1 verbs [], 2 apiGroups [], 3 resources [], 4 resourceNames []",
    "RoleBinding": OBJECT + ", 2 subjects []Subject, 3 roleRef RoleRef",
    "ClusterRoleBinding": OBJECT + ", 2 subjects []Subject, 3 roleRef RoleRef",
    "Subject": "1 kind, 2 apiGroup, 3 name, 4 namespace",
    "RoleRef": "1 apiGroup, 2 kind, 3 name",
    "PodDisruptionBudgetSpec": "1 minAvailable intstr, 2 selector LabelSelector,"
    " 3 maxUnavailable intstr",
    "HorizontalPodAutoscalerSpec": "1 scaleTargetRef ScaleTarget, 2 minReplicas, 3 maxReplicas",
    "ScaleTarget": "1 kind, 2 name, 3 apiVersion",
    "IngressSpec": "1 defaultBackend ?, 2 tls []?, 3 rules []IngressRule, 4 ingressClassName",
    "IngressRule": "1 host",
    "NetworkPolicySpec": "1 podSelector LabelSelector, 2 ingress []?, 3 egress []?,"
    " 4 policyTypes []",
}
"""The number, name and type of fields. A string or a number has no type, and `?` is unknown. `[]`
precedes the type of a list's items, and `{}` that of a map's values. A `nonzero` number and a
`flag` are unset if they are 0. An `intstr` is an IntOrString."""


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


def message_of(group: str, kind: str, *, has_status: bool) -> str:
    """Return the type of an object."""
    if (group, kind) == ("events.k8s.io", "Event"):
        return "NewEvent"
    if kind in MESSAGES or f"{kind}Spec" in MESSAGES:
        return kind
    return "ObjectWithStatus" if has_status else "Object"
