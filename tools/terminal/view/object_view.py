"""Describes a Kubernetes object in one line, for `conclave kv get` on a terminal."""

from __future__ import annotations

from conclave.cluster.kubernetes.stored import is_encrypted, last_writer, provider_of, read_stored
from conclave.wording import format_duration, format_size


def object_line(value: bytes, now_s: float) -> str | None:
    """`Deployment shop/web, age 3h05m, last written by helm, 2.1K`; None = it is not an object."""
    size = format_size(len(value))
    if is_encrypted(value):
        return f"a Kubernetes object, encrypted with {provider_of(value)}, {size}"
    if (stored := read_stored(value)) is None:
        return None

    def since(time_s: float) -> str:
        return format_duration(max(1.0, now_s - time_s) * 1e3)

    parts = (
        f"{stored.kind} {'/'.join(filter(None, (stored.namespace, stored.name)))}".rstrip(),
        stored.created_s and f"age {since(stored.created_s)}",
        stored.deleted_s and f"deletion began {since(stored.deleted_s)} ago",
        (writer := last_writer(value)) and f"last written by {writer}",
        size,
    )
    return ", ".join(str(part) for part in parts if part)
