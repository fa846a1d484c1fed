"""Puts the requests and responses of Kubernetes' API into the words of a trace. Pure.

    patch  databases/default/mine  merge {"spec":{"size":2}}  →  version 412

Headers never appear. Of a Secret, neither a patch appears nor an error that may quote it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from conclave.cluster.kubernetes.objects import Event, Summary, encoding_of, read_body
from conclave.cluster.model.trace import (
    CUT,
    FORBIDDEN,
    FROM_NOW,
    HTTP,
    LACKS_RULE,
    WATCH,
    WITH_STATE,
)
from conclave.cluster.traffic.chain.describe import key_text, short_text
from conclave.cluster.traffic.kubernetes.request import ApiRequest
from conclave.cluster.traffic.kubernetes.status import Response
from conclave.transport.http1 import REASONS
from conclave.wording import counted

PATCH_BYTES_MAX: Final = 96
PATCH_TYPES: Final = {
    "application/json-patch+json": "json",
    "application/merge-patch+json": "merge",
    "application/strategic-merge-patch+json": "strategic",
    "application/apply-patch+yaml": "apply",
    "application/apply-patch+cbor": "apply",
}
CONFIDENTIAL: Final = frozenset({"secrets", "tokenreviews", "token"})
"""Resources and subresources whose bodies have credentials. This holds in every API group, because
a custom resource with such a name probably has credentials too."""
NEVER_QUOTE: Final = frozenset({"NotFound", "AlreadyExists", "Conflict", "Expired", "Timeout"})
"""Reasons whose messages have names and versions, but no values."""
HIDDEN: Final = "(the message may quote a secret)"
DENIED: Final = re.compile(
    r'User "system:serviceaccount:([^":]+):([^"]+)" cannot (\w+) resource "([^"]+)"'
    r' in API group ("[^"]*")(?: in the namespace "([^"]+)")?'
)
ESCALATION: Final = re.compile(
    r'user "system:serviceaccount:([^":]+):([^"]+)" .* permissions not currently held:\n(.+)'
)


def describe_key(key: str) -> str:
    """Return a key as a trace has it."""
    return key_text(key.encode(errors="replace"))


def describe_request(request: ApiRequest) -> str:
    """Return the words of a request, without its key."""
    return short_text(", ".join(filter(None, _request_words(request))))


def describe_response(request: ApiRequest, found: Summary) -> str:
    """Return the words of a response that is not an error."""
    words = [_version(found)]
    if found.items is not None:
        words = [counted(found.items, "item"), "more follow" if found.continues else "", *words]
    elif request.verb == "create" and not request.subresource:
        words.insert(0, f"created {found.name}".strip())
    elif request.verb == "delete":
        words.insert(0, "terminating" if found.deleting else "deleted")
    return short_text(", ".join(filter(None, words)))


def describe_event(event: Event) -> str:
    """Return the words of a change that a watch has delivered."""
    terminating = event.object.deleting and event.type != "DELETED"
    words = (event.type.lower(), "terminating" if terminating else "", _version(event.object))
    return ", ".join(filter(None, words))


def describe_error(request: ApiRequest, response: Response, *, injected: bool = False) -> str:
    """Return `404 NotFound: …` for a response with a Status, or with plain text."""
    media_type = response.header("content-type")
    gzipped = response.header("content-encoding") == "gzip"
    found = read_body(encoding_of(media_type), response.body, gzipped=gzipped) or Summary()
    if media_type.startswith("text/plain") and not found.message:
        found = Summary(message=response.body.decode(errors="replace").strip())
    return describe_status(request, found._replace(code=response.status), injected=injected)


def describe_status(request: ApiRequest, status: Summary, *, injected: bool = False) -> str:
    """Return the words of a Status. One without a reason gets that of its code."""
    if status.reason == "Forbidden" and (denial := _denial_in(status.message)):
        return short_text(FORBIDDEN + denial)
    reason = status.reason or REASONS.get(status.code, "Unknown").replace(" ", "")
    may_quote = is_confidential(request) and not injected and status.reason not in NEVER_QUOTE
    return short_text(f"{status.code} {reason}: {HIDDEN if may_quote else status.message}".strip())


def _denial_in(message: str) -> str:
    """Return which rule a ServiceAccount lacks; "" = the message names none."""
    if denied := DENIED.search(message):
        home, account, verb, resource, group, namespace = denied.groups()
        scope = f"in namespace {namespace}" if namespace else "in a ClusterRole"
        rule = f"{{apiGroups: [{group}], resources: [{resource}], verbs: [{verb}]}} {scope}"
    elif denied := ESCALATION.search(message):
        home, account, granted = denied.groups()
        rule = f"{granted}, so it cannot grant that rule"
    else:
        return ""
    return f"ServiceAccount {home}/{account}{LACKS_RULE}{rule}"


def _request_words(request: ApiRequest) -> Iterator[str]:
    if request.verb == HTTP:
        yield request.http.method
        yield f"upgrade to {to}" if (to := request.http.headers.get("upgrade")) else ""
        return
    if request.is_dry_run:
        yield "dry run"
    yield request.option("labelSelector")
    yield request.option("fieldSelector")
    if request.verb == WATCH:
        yield f"from version {request.version}" if request.resumes else FROM_NOW
        if request.has("sendInitialEvents"):
            yield WITH_STATE
    elif request.verb == "update":
        yield f"if version {sent}" if (sent := request.read_body().version) else ""
    elif request.verb == "patch":
        yield _patch_words(request)
    else:
        yield f"version {named}" if (named := request.option("resourceVersion")) else ""
        yield f"limit {limit}" if (limit := request.option("limit")) else ""
        if request.option("continue"):
            yield "next page"


def _patch_words(request: ApiRequest) -> str:
    kind, body = PATCH_TYPES.get(request.media_type, ""), request.http.body
    text = " ".join(body[:PATCH_BYTES_MAX].decode(errors="ignore").split())
    if is_confidential(request) or not text.isprintable():
        return f"{kind} ({len(body)} bytes)".strip()
    if len(body) > PATCH_BYTES_MAX:
        text += CUT
    return f"{kind} {text}".strip()


def is_confidential(request: ApiRequest) -> bool:
    """Whether the values in a request must not appear in a trace."""
    return not CONFIDENTIAL.isdisjoint((request.resource, request.subresource))


def _version(found: Summary) -> str:
    return f"version {found.version}" if found.version else ""
