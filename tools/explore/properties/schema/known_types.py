"""Valid values for the types of Kubernetes that a CRD embeds.

Such a CRD rarely has their enums and rules. So a made-up value would pass it, and the API server
would then refuse the child. A type is recognised by the names of its fields. Each value lets a pod
run on any fake node.

A CRD may extend such a type, or have one that only resembles it. See `separate_fields`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final

from conclave.tools.explore.guesses import field_names
from conclave.tools.explore.properties.schema.validation import fits, pruned, schema_at
from conclave.tools.kube.client import Document

Maker = Callable[[str, int], Any]
"""Returns a value from a made-up name, and from 1 or 2. The two values differ."""


def _selector(name: str, number: int) -> Document:
    return {"matchLabels": {name: f"value-{number}"}}


def _node_affinity(name: str, number: int) -> Document:
    preference = {"matchExpressions": [{"key": name, "operator": "Exists"}]}
    return {PREFERRED: [{"weight": number, "preference": preference}]}


def _pod_affinity(name: str, number: int) -> Document:
    term = {"labelSelector": _selector(name, 1), "topologyKey": HOSTNAME}
    return {PREFERRED: [{"weight": number, "podAffinityTerm": term}]}


def _resources(_: str, number: int) -> Document:
    amounts = {"cpu": f"{200 + number}m", "memory": f"{1200 + number}Mi"}
    return {"requests": amounts, "limits": amounts}


def _claim(_: str, number: int) -> Document:
    storage = {"requests": {"storage": f"{20 + number}Gi"}}
    return {"accessModes": ["ReadWriteOnce"], "resources": storage}


def _spread(name: str, number: int) -> Document:
    where = {"topologyKey": HOSTNAME, "whenUnsatisfiable": "ScheduleAnyway"}
    return {"maxSkew": number, "labelSelector": _selector(name, 1), **where}


def _variable(name: str, number: int) -> Document:
    return {"name": name.upper().replace("-", "_"), "value": str(number)}


def _variables(name: str, number: int) -> Document:
    return {"secretRef": {"name": f"{name}-{number}", "optional": True}}


HOSTNAME: Final = "kubernetes.io/hostname"
PREFERRED: Final = "preferredDuringSchedulingIgnoredDuringExecution"
SUCCEEDS: Final = {"exec": {"command": ["true"]}}
WHOLE: Final[Mapping[str, Maker | None]] = {
    "nodeAffinity podAffinity": lambda name, n: {"nodeAffinity": _node_affinity(name, n)},
    "preference weight": lambda name, n: _node_affinity(name, n)[PREFERRED][0],
    "podAffinityTerm weight": lambda name, n: _pod_affinity(name, n)[PREFERRED][0],
    "nodeSelectorTerms": None,
    "labelSelector namespaces topologyKey": None,
    "effect key operator": lambda name, n: {"key": name, "operator": "Equal", "value": f"v{n}"},
    "maxSkew topologyKey": _spread,
    "matchExpressions matchLabels": _selector,
    "accessModes resources volumeMode": _claim,
    "limits requests": _resources,
    "exec httpGet periodSeconds": lambda _, n: {**SUCCEEDS, "failureThreshold": 6 + n},
    "postStart preStop": lambda _, n: {"preStop": {"exec": {"command": ["true"] * n}}},
    "fsGroup runAsUser": lambda _, n: {"fsGroup": 1200 + n},
    "capabilities runAsUser": lambda _, n: {"runAsGroup": 1200 + n},
    "name value valueFrom": _variable,
    "configMapRef secretRef": _variables,
    "emptyDir hostPath name": lambda name, n: {"name": name, "emptyDir": {"sizeLimit": f"{n}Gi"}},
    "mountPath name subPath": None,  # it needs a volume
    "medium sizeLimit": lambda _, n: {"sizeLimit": f"{n}Gi"},
    "hostnames ip": lambda name, n: {"ip": f"192.0.2.{n}", "hostnames": [name]},
    "nameservers options searches": lambda name, n: {"searches": [f"{name}-{n}.example"]},
    "containerPort hostPort": lambda _, n: {"containerPort": 18_000 + n},
    "nodePort port targetPort": lambda _, n: {"name": "test", "port": 18_000 + n},
    "whenDeleted whenScaled": lambda _, n: {("whenScaled", "whenDeleted")[n - 1]: "Delete"},
}
"""Types that change as a whole, by some of their fields; None = no value is valid by itself."""
OTHER_FIELDS: Final = {
    "nodeAffinity podAffinity": "podAntiAffinity",
    "labelSelector namespaces topologyKey": "matchLabelKeys mismatchLabelKeys namespaceSelector",
    "effect key operator": "tolerationSeconds value",
    "maxSkew topologyKey": "labelSelector matchLabelKeys minDomains nodeAffinityPolicy"
    " nodeTaintsPolicy whenUnsatisfiable",
    "accessModes resources volumeMode": "dataSource dataSourceRef selector storageClassName"
    " volumeAttributesClassName volumeName",
    "limits requests": "claims",
    "exec httpGet periodSeconds": "failureThreshold grpc initialDelaySeconds successThreshold"
    " tcpSocket terminationGracePeriodSeconds timeoutSeconds",
    "postStart preStop": "stopSignal",
    "fsGroup runAsUser": "appArmorProfile fsGroupChangePolicy runAsGroup runAsNonRoot"
    " seLinuxChangePolicy seLinuxOptions seccompProfile supplementalGroups"
    " supplementalGroupsPolicy sysctls windowsOptions",
    "capabilities runAsUser": "allowPrivilegeEscalation appArmorProfile privileged procMount"
    " readOnlyRootFilesystem runAsGroup runAsNonRoot seLinuxOptions seccompProfile windowsOptions",
    "configMapRef secretRef": "prefix",
    "emptyDir hostPath name": "awsElasticBlockStore azureDisk azureFile cephfs cinder configMap"
    " csi downwardAPI ephemeral fc flexVolume flocker gcePersistentDisk gitRepo glusterfs image"
    " iscsi nfs persistentVolumeClaim photonPersistentDisk portworxVolume projected quobyte rbd"
    " scaleIO secret storageos vsphereVolume",
    "mountPath name subPath": "bindMountOptions mountPropagation readOnly recursiveReadOnly"
    " subPathExpr",
    "containerPort hostPort": "hostIP name protocol",
    "nodePort port targetPort": "appProtocol name protocol",
}
"""The remaining fields that Kubernetes gives these types."""
CONTAINER: Final = "image name volumeMounts"
SERVICE_SPEC: Final = "clusterIP ports selector"
PARTS: Final[Mapping[str, str]] = {
    "containers dnsPolicy tolerations": "activeDeadlineSeconds ephemeralContainers"
    " evictionResponders hostUsers hostname hostnameOverride nodeName os overhead preemptionPolicy"
    " priority readinessGates resourceClaims restartPolicy schedulingGates schedulingGroup"
    " serviceAccount setHostnameAsFQDN subdomain",
    CONTAINER: "name resizePolicy restartPolicy restartPolicyRules terminationMessagePolicy"
    " volumeDevices",
    SERVICE_SPEC: "allocateLoadBalancerNodePorts clusterIP clusterIPs externalIPs externalName"
    " externalTrafficPolicy healthCheckNodePort ipFamilies ipFamilyPolicy loadBalancerClass"
    " loadBalancerIP loadBalancerSourceRanges selector sessionAffinityConfig trafficDistribution",
    "replicas selector template": "selector serviceName",
    "annotations labels namespace": "finalizers generateName name namespace",
    "metadata spec status": "apiVersion kind status",
}
"""Large types: a pod's spec, a container, a Service's spec, a workload's spec, metadata, and a
whole object. Each has the fields that are not valid by themselves. A CRD may add its own."""


def is_whole(schema: Document) -> bool:
    """Whether a schema has the fields of a type that changes as a whole."""
    return _entry(WHOLE, schema) is not None and _entry(PARTS, schema) is None


def whole_values(schema: Document, name: str, old: Document | None = None) -> list[Document]:
    """Return the values of such a type. They keep the old fields that the CRD adds or requires."""
    maker = WHOLE[_entry(WHOLE, schema) or ""]
    replaced = _standard_fields(schema).difference(schema.get("required") or ())
    kept = {key: value for key, value in (old or {}).items() if key not in replaced}
    return [kept | maker(name, number) for number in (1, 2)] if maker else []


def separate_fields(schema: Document) -> Collection[str]:
    """Return the fields of such a type that also change one by one.

    Kubernetes' own type has none. An extended type has its added and its plain fields. A type that
    cannot hold our values only resembles that of Kubernetes, and has all.
    """
    fields, values = set(schema["properties"]), whole_values(schema, "name")
    if not all(fits(it, schema | {"required": []}) and pruned(it, schema) == it for it in values):
        return fields
    added = fields - _standard_fields(schema)
    plain = {it for it in fields if schema_at(schema, it).get("type") not in ("array", "object")}
    return added | plain if added else ()


def is_unsafe(name: str, parent: Document) -> bool:
    """Whether a field of a large type cannot be changed by itself."""
    entry = _entry(PARTS, parent)
    return entry is not None and name in PARTS[entry].split()


def is_container(schema: Document) -> bool:
    """Whether a schema is that of a container, which needs an image."""
    return _entry(PARTS, schema) == CONTAINER


def named_values(names: Sequence[str], parent: Document) -> Sequence[Any] | None:
    """Return the values of a field by its path; None = the name has no known meaning."""
    if names[-1] == "type" and _entry(PARTS, parent) == SERVICE_SPEC:
        return field_names.BY_NAME["servicetype"]
    if names[-1] == "type" and (rolling := (parent.get("properties") or {}).get("rollingUpdate")):
        has_ordinals = "partition" in (rolling.get("properties") or {})
        return "OnDelete" if has_ordinals else "Recreate", "RollingUpdate"
    return field_names.kubernetes_values(names)


def _standard_fields(schema: Document) -> set[str]:
    entry = _entry(WHOLE, schema) or ""
    return {*entry.split(), *OTHER_FIELDS.get(entry, "").split()}


def _entry(table: Collection[str], schema: Document) -> str | None:
    if not (fields := schema.get("properties")):
        return None
    return next((each for each in table if fields.keys() >= set(each.split())), None)
