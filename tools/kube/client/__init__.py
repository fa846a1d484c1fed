"""The client that conclave uses for its own requests to Kubernetes.

`client` sends requests and watches. `kubeconfig` finds the API server and the credentials.
`discovery` finds the path at which the API server serves a kind.
"""

from typing import Any

Document = dict[str, Any]
"""A Kubernetes object, or a part of one, as parsed from JSON."""
