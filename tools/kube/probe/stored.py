"""Proves that the API server has stored the change of a probe. Pure.

The API server also responds with success when it drops or replaces a field.
"""

from __future__ import annotations

from typing import Any

from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import BadProbe
from conclave.tools.kube.probe.field import Field, shown


def prove_stored(path: str, field: Field, sent: Any, response: Document) -> None:
    """Check that the response to a write has the value that was sent.

    Raises:
        BadProbe: the field is absent, or has another value.
    """
    stored = field.read(response)
    if stored == sent:
        return
    if field.steps[0] == "status":
        cause = "Updates to an object ignore its status"
        hint = "choose a --field under spec"
    elif stored is None:
        cause = "The object's schema probably has no such field"
        hint = "choose a --field that `kubectl explain` lists for the object"
    else:
        cause = "A default or a mutating webhook probably replaces the value"
        hint = "choose another --field or --value, or exempt the object from the webhook"
    raise BadProbe(
        f"the API server did not store {field} = {shown(sent)} in {path}: "
        f"the field is {shown(stored)}. {cause}",
        hint=hint,
    )


def prove_own(path: str, field: Field, sent: Document, response: Document) -> None:
    """Check a field of an object that the probe has defined, so no option can correct it.

    Raises:
        BadProbe: the field is absent, or has another value.
    """
    if (stored := field.read(response)) != field.read(sent):
        raise BadProbe(
            f"the API server did not store {field} = {shown(field.read(sent))} in {path}: the "
            f"field is {shown(stored)}. A mutating webhook or policy probably changes the object",
            hint="exempt the namespace conclave-drill from the webhook or policy",
        )
