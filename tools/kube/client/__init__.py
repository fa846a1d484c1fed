"""The client that conclave uses for its own requests to Kubernetes.

`client` sends requests and watches. `kubeconfig` finds the API server and the credentials.
`discovery` finds the path at which the API server serves a kind.
"""

from typing import TYPE_CHECKING, Any

Document = dict[str, Any]
"""A Kubernetes object, or a part of one, as parsed from JSON."""

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Serve the names that earlier releases had here, when this package was one module."""
        from conclave.old_names import moved_name

        return moved_name(__name__, name)
