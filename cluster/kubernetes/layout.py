"""The keys under which the API server stores objects.

    /registry/namespaces/shop                     an object of the cluster
    /registry/configmaps/shop/prices              an object in a namespace
    /registry/services/specs/shop/web             Services and Endpoints share a first segment
    /registry/example.com/widgets/shop/first      a custom resource begins with its group

The part between the prefix and the namespace is the *resource's directory*. The group of a custom
resource always has a dot, and no other directory has one.

Source: kubernetes pkg/kubeapiserver/default_storage_factory_builder.go.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final, NamedTuple

DEFAULT_PREFIX: Final = "/registry"
SECOND_PREFIXES: Final = {b"/kubernetes.io/": b"/openshift.io/"}
"""OpenShift keeps Routes and its other kinds in the same etcd, under a second prefix."""
NAMESPACE_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
NAMESPACES: Final = "namespaces"
SERVICES: Final = "services/specs"
CLAIMS: Final = "persistentvolumeclaims"
VOLUMES: Final = "persistentvolumes"
DEFINITIONS: Final = "apiextensions.k8s.io/customresourcedefinitions"
API_SERVICES: Final = "apiregistration.k8s.io/apiservices"
IRREGULAR: Final = {
    "CustomResourceDefinition": DEFINITIONS,
    "APIService": API_SERVICES,
    "Endpoints": "services/endpoints",
    "Ingress": "ingress",
    "Node": "minions",
    "ReplicationController": "controllers",
    "Service": SERVICES,
}
"""The built-in kinds whose directory is not their plural."""


class Place(NamedTuple):
    """The parts of a key after the prefix."""

    directory: str
    namespace: str
    """"" = the object belongs to the cluster."""
    name: str

    @property
    def group(self) -> str:
        """That of a custom resource; "" = the resource is built in."""
        first = self.directory.partition("/")[0]
        return first if "." in first else ""

    @property
    def is_custom(self) -> bool:
        """Definitions and APIServices are built in, although their keys have a group."""
        return bool(self.group) and self.directory not in (DEFINITIONS, API_SERVICES)


class Layout(NamedTuple):
    """The keys of one API server."""

    prefix: bytes
    """Its --etcd-prefix, with a slash at both ends."""

    @classmethod
    def at(cls, prefix: str) -> Layout:
        """As the API server, this accepts a prefix without its slashes."""
        return cls(f"/{prefix.strip('/')}/".replace("//", "/").encode(errors="surrogateescape"))

    @classmethod
    def around(cls, key: bytes, *, is_namespaced: bool) -> Layout:
        """The layout that has an object at this key."""
        head = key.split(b"/")[: -3 if is_namespaced else -2]
        if len(head) > 2 and _has_second_segment(head[-1]):  # a prefix may have a dot too
            head.pop()
        return cls(b"/".join(head) + b"/")

    @property
    def all(self) -> tuple[Layout, ...]:
        """This layout, and then any other that is known to belong to its cluster."""
        other = SECOND_PREFIXES.get(self.prefix)
        return (self, Layout(other)) if other else (self,)

    def definition_key(self, directory: str) -> bytes:
        """The key of the CustomResourceDefinition of a resource."""
        group, _, plural = directory.partition("/")
        return self.key(DEFINITIONS, f"{plural}.{group}")

    def key(self, directory: str, *names: str) -> bytes:
        """The key of an object. With "" as the last name, the beginning of several keys."""
        return self.prefix + "/".join((directory, *names)).encode(errors="surrogateescape")

    def place(self, key: bytes) -> Place | None:
        """None = no object has such a key."""
        return _place(self.prefix, key)

    def directory_prefix(self, key: bytes) -> bytes | None:
        """The beginning of all keys of the resource that has this key; None = it is not in one."""
        parts = key[len(self.prefix) :].split(b"/")
        length = 2 if _has_second_segment(parts[0]) else 1
        return self.prefix + b"/".join(parts[:length]) + b"/" if len(parts) > length else None


def directory_of(kind: str) -> str:
    """The directory of a built-in kind."""
    return IRREGULAR.get(kind) or plural_of(kind)


def directory_defined_by(definition: str) -> str:
    """The directory of a custom resource, from the name of its CustomResourceDefinition."""
    plural, _, group = definition.partition(".")
    return f"{group}/{plural}"


def plural_of(kind: str) -> str:
    """The usual name of a kind's resource. A CustomResourceDefinition may choose another."""
    word = kind.lower()
    if re.search("[^aeiou]y$", word):
        return word[:-1] + "ies"
    return word + ("es" if word.endswith(("s", "x", "ch", "sh")) else "s")


@lru_cache(8)  # a restore asks for the place of each key several times in a row
def _place(prefix: bytes, key: bytes) -> Place | None:
    if not key.startswith(prefix):
        return None
    parts = key[len(prefix) :].split(b"/")
    length = 2 if _has_second_segment(parts[0]) else 1
    if len(parts) - length not in (1, 2):
        return None
    words = [part.decode(errors="replace") for part in parts]
    return Place("/".join(words[:length]), "".join(words[length:-1]), words[-1])


def _has_second_segment(first: bytes) -> bool:
    return b"." in first or first == b"services"
