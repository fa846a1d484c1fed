"""Makes the hint of each error of the Python API name its cluster.

The supervisor does that for its own errors. Those of a launch, of a stopped cluster and of etcd's
API arise in the caller's process.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from types import FunctionType
from typing import Any, Final, TypeVar

from conclave.cluster.directories.known_clusters import named_hint
from conclave.cluster.model.errors import ClusterError

T = TypeVar("T", bound=type)
OPERATORS: Final = ("__getitem__", "__iter__", "__next__")


@contextmanager
def hints_on(cluster: str) -> Iterator[None]:
    """Name a cluster in the hint of an error that leaves the block."""
    try:
        yield
    except ClusterError as error:
        error.advice = named_hint(error.advice, cluster)
        raise


def names_cluster(name_of: Callable[[Any], str]) -> Callable[[T], T]:
    """Run the public methods and properties of a class within `hints_on`.

    `name_of` returns the cluster of an instance. Constructors and class methods have no instance,
    so they use `hints_on` themselves.
    """

    def wrap(method: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(method)
        def call(instance: object, /, *args: Any, **kwargs: Any) -> Any:
            with hints_on(name_of(instance)):
                return method(instance, *args, **kwargs)

        return call

    def decorate(kind: T) -> T:
        for name, member in dict(vars(kind)).items():
            if name.startswith("_") and name not in OPERATORS:
                continue
            if isinstance(member, FunctionType):
                setattr(kind, name, wrap(member))
            elif isinstance(member, property) and member.fget is not None:
                setattr(kind, name, member.getter(wrap(member.fget)))
        return kind

    return decorate
