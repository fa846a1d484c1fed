"""Valid values for the types of Kubernetes that a CRD embeds.

Such a CRD rarely has their enums and rules. So a made-up value would pass it, and the API server
would then refuse the child. A type is recognised by the names of its fields. Each value lets a pod
run on any fake node.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final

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
CONTAINER: Final = "image name volumeMounts"
SERVICE_SPEC: Final = "clusterIP ports selector"
PARTS: Final[Mapping[str, str]] = {
    "containers dnsPolicy tolerations": "activeDeadlineSeconds ephemeralContainers hostUsers"
    " hostname hostnameOverride nodeName os overhead preemptionPolicy priority readinessGates"
    " resourceClaims restartPolicy schedulingGates serviceAccount setHostnameAsFQDN subdomain",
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
BY_NAME: Final[Mapping[str, Sequence[Any]]] = {
    "accessmode": ("ReadWriteOnce", "ReadWriteMany"),
    "accessmodes": ("ReadWriteOnce", "ReadWriteMany"),
    "dnspolicy": ("Default", "ClusterFirst"),
    "externaltrafficpolicy": ("Local", "Cluster"),
    "internaltrafficpolicy": ("Local", "Cluster"),
    "nodeselector": ({"kubernetes.io/os": "linux"}, {"beta.kubernetes.io/os": "linux"}),
    "podmanagementpolicy": ("Parallel", "OrderedReady"),
    "priorityclassname": ("system-cluster-critical", "system-node-critical"),
    "protocol": ("TCP", "UDP"),
    "pullpolicy": ("Always", "Never"),
    "runtimeclassname": (),
    "schedulername": ("default-scheduler",),
    "serviceaccount": ("default",),
    "serviceaccountname": ("default",),
    "servicetype": ("NodePort", "ClusterIP"),
    "sessionaffinity": ("ClientIP", "None"),
    "storageclass": (),
    "storageclassname": (),
    "volumemode": ("Filesystem",),
}
"""By the end of a field's path, in small letters and without dots."""


def is_whole(schema: Document) -> bool:
    """Whether a schema is that of a type whose fields are not changed one by one."""
    return _entry(WHOLE, schema) is not None and _entry(PARTS, schema) is None


def whole_values(schema: Document, name: str) -> list[Any]:
    """Return the values of such a type."""
    maker = WHOLE[_entry(WHOLE, schema) or ""]
    return [maker(name, number) for number in (1, 2)] if maker else []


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
        return BY_NAME["servicetype"]
    if names[-1] == "type" and (rolling := (parent.get("properties") or {}).get("rollingUpdate")):
        has_ordinals = "partition" in (rolling.get("properties") or {})
        return "OnDelete" if has_ordinals else "Recreate", "RollingUpdate"
    path = "".join(names).lower()
    return next((values for end, values in BY_NAME.items() if path.endswith(end)), None)


def _entry(table: Collection[str], schema: Document) -> str | None:
    fields = schema.get("properties") or {}
    return next((each for each in table if fields.keys() >= set(each.split())), None)
