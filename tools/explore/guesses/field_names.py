"""Guesses from the name of a custom resource's field which values suit it, and when to try it.

A wrong guess costs a rejected value, or a field that is listed as not tried.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

REFERENCE: Final = re.compile(r"(?i)secret|configmap|tls|cert|ref\b|vault|claim|pvc")
PAUSES: Final = re.compile(r"(?i)paused?|suspend(?:ed)?|unmanaged|managementState")
NUMBERS: Final = {
    "nodeport$": 31_000,
    "port$": 18_000,
    "(user|group|uid|gid)$": 1_200,
    "seconds$": 40,
}
"""By a field's name: the number after which its values begin."""
USUAL_TEXTS: Final = {
    "image$": ("example.com/test/image:1", "example.com/test/image:2"),
    "version$": ("1.2.3", "1.2.4", "v1.2.3", "v1.2.4"),
    "cpu": ("201m", "202m"),
    "memory": ("1201Mi", "1202Mi"),
    "size|storage|capacity|request$|limit$": ("21Gi", "22Gi"),
    "duration|timeout|interval|period|ttl|delay": ("41s", "42s"),
    "schedule|cron": ("1 0 * * *", "2 0 * * *"),
    "ur[il]$|endpoint$": ("https://one.example", "https://two.example"),
    "cidrs?$|ranges?$": ("192.0.2.0/25", "192.0.2.128/25"),
    "ips?$": ("192.0.2.1", "192.0.2.2"),
    "email$": ("one@example.com", "two@example.com"),
    "path$|dir$": ("/test/one", "/test/two"),
    "^date-time$": ("2001-01-01T00:00:00Z", "2002-01-01T00:00:00Z"),
    "^number$": ("1", "2"),
}
"""By a field's name or format. All are tried if a schema has a pattern."""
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
"""By the end of a field's path, in small letters, and without dots and `spec`."""


def is_reference(names: Sequence[str]) -> bool:
    """Whether a made-up name at this path may refer to a missing object."""
    return bool(REFERENCE.search(".".join(names)))


def is_pause(name: str) -> bool:
    """Whether a field asks the controller to leave the children as they are."""
    return bool(PAUSES.fullmatch(name))


def may_hold_base64(names: Sequence[str]) -> bool:
    """Whether a path resembles that of a Secret's value."""
    return "data" in names


def usual_number(name: str) -> int:
    """Return the number after which the values of a field begin."""
    return next((first for end, first in NUMBERS.items() if re.search(end, name.lower())), 0)


def usual_texts(name: str) -> list[str]:
    """Return texts of the kind that a name suggests, such as durations for `timeout`."""
    found = (texts for pattern, texts in USUAL_TEXTS.items() if re.search(pattern, name.lower()))
    return [text for texts in found for text in texts]


def file_contents(name: str, mark: str) -> list[str]:
    """Return comments if a field holds a configuration file. Most formats allow them."""
    return [f"# {mark}-{n}" for n in (1, 2)] if name.lower().endswith(("config", "conf")) else []


def kubernetes_values(names: Sequence[str]) -> Sequence[Any] | None:
    """Return the values that a child accepts in a field of this name; None = it is unknown."""
    path = "".join(each.lower().removesuffix("spec") for each in names[:-1]) + names[-1].lower()
    return next((values for end, values in BY_NAME.items() if path.endswith(end)), None)
