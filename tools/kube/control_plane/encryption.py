"""Explains an API server that cannot read encrypted objects, as on a copy of production's data. It
would never become ready, because it lists all Secrets first."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import islice, pairwise
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import CALL_S, connect_through
from conclave.cluster.kubernetes.layout import DEFAULT_PREFIX, Layout
from conclave.cluster.kubernetes.stored import is_encrypted, provider_of
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.model.hints import Hint, command
from conclave.node.client.etcd_client import ClientError
from conclave.node.client.ranges import PAGE_KEYS, paged
from conclave.node.machine.interval import prefix_range

FLAG: Final = "--encryption-provider-config"
HINT: Final = Hint(
    command("kube.up", "--", f"{FLAG}=FILE"), "  # the file of the API server that wrote them"
)
KEYS_MAX: Final = 20_000


def check_key(client: ClusterClient, status: StatusDocument, arguments: Sequence[str]) -> None:
    """Raise `BadRequest` if the first Secrets are encrypted, and the API server gets no key."""
    if _value_of(FLAG, arguments) is None:
        prefix = _layout(arguments).key("secrets", "")
        if provider := _provider(client, status, prefix, PAGE_KEYS):
            text = f"the Secrets are encrypted with {provider}, so the API server needs their key"
            raise BadRequest(text, hint=HINT)


def explain_timeout(
    error: ClusterError, client: ClusterClient, status: StatusDocument, arguments: Sequence[str]
) -> None:
    """Replace the advice to wait longer if any objects are encrypted."""
    layout = _layout(arguments)
    for prefix in layout.key("secrets", ""), layout.prefix:
        if provider := _provider(client, status, prefix, KEYS_MAX):
            has_key = _value_of(FLAG, arguments) is not None
            need = "may lack the right key" if has_key else "needs their key"
            error.message += f"; objects are encrypted with {provider}, and it {need}"
            error.advice = HINT
            return


def _provider(client: ClusterClient, status: StatusDocument, prefix: bytes, keys_max: int) -> str:
    """Returns "" if none of the first keys is encrypted, or they cannot be read."""
    with suppress(ClientError, ClusterError), connect_through(client, status, CALL_S) as etcd:
        for each in islice(paged(etcd.page, *prefix_range(prefix)), keys_max):
            if is_encrypted(each.value):
                return provider_of(each.value)
    return ""


def _layout(arguments: Sequence[str]) -> Layout:
    return Layout.at(_value_of("--etcd-prefix", arguments) or DEFAULT_PREFIX)


def _value_of(flag: str, arguments: Sequence[str]) -> str | None:
    words = [part for each in arguments for part in each.split("=", 1)]
    return next((value for name, value in pairwise(words) if name == flag), None)
