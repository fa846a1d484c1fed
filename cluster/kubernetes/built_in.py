"""The API groups that kube-apiserver itself stores in etcd.

A name does not show that: `gateway.networking.k8s.io` has custom resources, and `metrics.k8s.io` is
an aggregated API. The table includes the resources that need a feature gate.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

WITH_STATUS: Final[Mapping[str, tuple[str, ...]]] = {
    "": (
        *("namespaces", "nodes", "persistentvolumeclaims", "persistentvolumes", "pods"),
        *("replicationcontrollers", "resourcequotas", "services"),
    ),
    "admissionregistration.k8s.io": ("validatingadmissionpolicies",),
    "apiextensions.k8s.io": ("customresourcedefinitions",),
    "apiregistration.k8s.io": ("apiservices",),
    "apps": ("daemonsets", "deployments", "replicasets", "statefulsets"),
    "autoscaling": ("horizontalpodautoscalers",),
    "batch": ("cronjobs", "jobs"),
    "certificates.k8s.io": ("certificatesigningrequests", "podcertificaterequests"),
    "coordination.k8s.io": (),
    "discovery.k8s.io": (),
    "events.k8s.io": (),
    "flowcontrol.apiserver.k8s.io": ("flowschemas", "prioritylevelconfigurations"),
    "internal.apiserver.k8s.io": ("storageversions",),
    "lifecycle.k8s.io": ("evictionrequests", "evictions"),
    "networking.k8s.io": ("ingresses", "servicecidrs"),
    "node.k8s.io": (),
    "policy": ("poddisruptionbudgets",),
    "rbac.authorization.k8s.io": (),
    "resource.k8s.io": ("devicetaintrules", "resourceclaims", "resourcepoolstatusrequests"),
    "scheduling.k8s.io": ("compositepodgroups", "podgroups"),
    "storage.k8s.io": ("csinodes", "volumeattachments"),
    "storagemigration.k8s.io": ("storageversionmigrations",),
}
"""By group: the resources whose status an ordinary update ignores."""
GROUPS: Final = frozenset(WITH_STATUS)
