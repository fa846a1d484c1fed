"""The supervisor and its clients.

`launch` and `ClusterClient` serve the command line and the Python API (`tools.api`). They speak to
the supervisor over the management socket and import nothing heavy.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from conclave import AsyncCluster, Cluster

__all__ = ["AsyncCluster", "Cluster"]


def __getattr__(name: str) -> object:
    """Serve the old names of the Python API, which was a part of this package."""
    if name not in __all__:  # Python asks for each module of this package before it imports it
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from conclave.old_names import moved_name

    return moved_name(__name__, name)
