"""Checks each call of a method against its declaration, and runs its handler.

Unknown methods and parameters are refused, so that a misspelt option is noticed. The socket passes
JSON to `call`. The supervisor's own code passes a declared value to `send`, with the same checks.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, cast

from conclave.cluster.methods.method import Method, Result, parse_params
from conclave.cluster.methods.table import METHODS, changes_cluster, check_permitted, permitted_hint
from conclave.cluster.model.capabilities import Capabilities
from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode


class Dispatcher:
    """The methods of one cluster. Several may run at the same time."""

    def __init__(
        self, cluster: str, capabilities: Capabilities, explain: Callable[[str, NoSuchNode], None]
    ) -> None:
        """`explain` may raise a better error for a method that has found no node."""
        self._cluster = cluster
        self._capabilities = capabilities
        self._explain = explain
        self._handlers: dict[str, Callable[[Any], Awaitable[Mapping[str, object]]]] = {}
        self._changing = 0

    def handle(
        self, method: type[Method[Result]], handler: Callable[[Any], Awaitable[Result]]
    ) -> None:
        """Register the one handler of a method. The type checker compares its result."""
        assert method.declaration.name not in self._handlers
        self._handlers[method.declaration.name] = handler

    @property
    def is_changing(self) -> bool:
        """Whether a method runs that does more than observe."""
        return self._changing > 0

    def check_permitted(self, method: str) -> None:
        """Raise `BadRequest` unless the cluster permits a method."""
        check_permitted(method, self._cluster, self._capabilities)

    async def call(self, method: str, params: Mapping[str, Any]) -> Mapping[str, object]:
        """Run a method with parameters from JSON.

        Raises:
            BadRequest: the method is unknown, or a parameter is unknown or has the wrong type.
            ClusterError: as the method says.
        """
        if method not in METHODS:
            raise BadRequest(f"unknown command {method!r}", data={"verbs": sorted(self._handlers)})
        self.check_permitted(method)  # a refusal helps more than a complaint about a parameter
        parsed: Method[Mapping[str, object]] = parse_params(method, params, METHODS[method].params)
        return await self._run(parsed)

    async def send(self, params: Method[Result]) -> Result:
        """Run a method. Raises the `ClusterError` of its refusal or its failure."""
        self.check_permitted(params.declaration.name)
        return await self._run(params)

    async def _run(self, params: Method[Result]) -> Result:
        method = params.declaration.name
        changes = int(changes_cluster(method))
        self._changing += changes
        try:
            return cast("Result", await self._handlers[method](params))
        except ClusterError as error:
            if isinstance(error, NoSuchNode):
                self._explain(method, error)
            error.advice = permitted_hint(error.advice, self._capabilities)
            raise
        finally:
            self._changing -= changes
