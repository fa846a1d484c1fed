"""The endpoints that receive the load."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.node.client import async_connection
from conclave.node.client.async_connection import CallResult, Endpoint
from conclave.node.client.connection import ClientError
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.plan import Plan
from conclave.transport.tls import ClientFiles


def endpoints_of_plan(plan: Plan) -> list[Endpoint]:
    """Return the endpoints of a plan. Raises as `parse_endpoints`."""
    return parse_endpoints(plan.endpoints, plan.tls, plan.token)


def parse_endpoints(
    endpoints: Sequence[str], tls: ClientFiles | None = None, token: str = ""
) -> list[Endpoint]:
    """Parse endpoints.

    Raises:
        BenchFailed: an endpoint or a TLS file is invalid.
    """
    try:
        return async_connection.parse_endpoints(endpoints, tls, token)
    except ClientError as error:
        raise BenchFailed(str(error)) from error


def answer_of(result: CallResult) -> tuple[bytes, float]:
    """Return the answer of a call, and the monotonic time of its arrival in seconds.

    Raises:
        BenchFailed: the server refused the call, or the connection was lost.
    """
    if result.message is None or result.at_ns is None:
        raise BenchFailed(result.error)
    return result.message, result.at_ns / 1e9
