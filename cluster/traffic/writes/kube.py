"""The content of a write to Kubernetes, in JSON, YAML or protobuf.

Source of the field numbers: k8s.io/apimachinery, pkg/apis/meta/v1/generated.proto.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final, NamedTuple

from conclave.cluster.kubernetes.built_in import WITH_STATUS
from conclave.cluster.kubernetes.document import BINARY, ENVELOPE_OBJECT, TooComplex, read_message
from conclave.cluster.kubernetes.objects import PROTOBUF
from conclave.cluster.kubernetes.protobuf import MAGIC, Field
from conclave.cluster.model.trace import KUBERNETES_WRITES
from conclave.cluster.traffic.kubernetes.request import ApiRequest
from conclave.cluster.traffic.writes.digest import (
    PARSED_BYTES_MAX,
    STEP_BYTES,
    UUID,
    Normalizer,
    digest,
    is_recent,
)

APPLY_YAML: Final = "application/apply-patch+yaml"
YAML_TYPES: Final = (APPLY_YAML, "application/yaml")
YAML_STEPS: Final = 6
"""The cost of one value in YAML."""
IGNORED_OPTIONS: Final = frozenset({"pretty", "resourceVersion", "timeout", "timeoutSeconds"})
SET_BY_SERVER: Final = {
    "uid": 5,
    "resourceVersion": 6,
    "generation": 7,
    "creationTimestamp": 8,
    "managedFields": 17,
}
"""Fields of the metadata, with their numbers in protobuf."""
PATHS_SET_BY_SERVER: Final = tuple(f"/metadata/{name}" for name in SET_BY_SERVER)
METADATA: Final = 1
STATUS: Final = 3
PRECONDITIONS: Final = 2
REFERENCE_UID: Final = 4
REFERENCE_VERSION: Final = 6


class Content(NamedTuple):
    """The content of a request. Only a write has a digest."""

    digest: str = ""
    undecoded: bool = False


def content_of(request: ApiRequest) -> Content:
    """Return the content of a request."""
    if request.verb not in KUBERNETES_WRITES:
        return Content()
    normalizer = Normalizer(request.name.encode(), request.namespace.encode())
    options = {name: it for name, it in request.http.query.items() if name not in IGNORED_OPTIONS}
    head = request.verb, request.group, request.media_type if request.verb == "patch" else ""
    try:
        return Content(digest(head, normalizer.document(options), _body(request, normalizer)))
    except (TooComplex, ValueError):
        return Content(digest(head, sorted(options.items()), request.http.body), undecoded=True)


def _body(request: ApiRequest, normalizer: Normalizer) -> object:
    body = request.http.body
    if not body:
        return None
    if len(body) > PARSED_BYTES_MAX:
        raise TooComplex
    if request.media_type == PROTOBUF:
        return _protobuf_object(request, normalizer)
    document = parse_text(body, request.media_type, normalizer)
    if isinstance(document, dict):
        document = {
            name: it for name, it in document.items() if is_content(request, name == "status")
        }
    return normalizer.document(_without_versions(document, "", normalizer, 0))


def parse_text(body: bytes, media_type: str, normalizer: Normalizer) -> Any:
    """Return a document in JSON or YAML. Raises `ValueError` or `TooComplex`."""
    try:
        return normalizer.parse_json(body)
    except ValueError:
        if media_type not in YAML_TYPES:
            raise
        return _parse_yaml(body, normalizer)


def is_content(request: ApiRequest, is_status: bool) -> bool:
    """Whether a top-level field is content. An update also sends parts that it cannot change."""
    if request.verb != "update" or request.subresource == "approval":
        return True
    if request.subresource == "status":
        return is_status
    return not (is_status and request.resource in WITH_STATUS.get(request.group, ()))


def _without_versions(value: Any, parent: str, normalizer: Normalizer, depth: int) -> object:
    """Remove the server's fields from metadata, references and JSON patches, but not from data."""
    normalizer.spend(0, depth)
    if isinstance(value, list):
        return [_without_versions(each, parent, normalizer, depth + 1) for each in value]
    if not isinstance(value, dict):
        return value
    left_out: tuple[str, ...] = ()
    if parent in ("metadata", "preconditions"):
        left_out = tuple(SET_BY_SERVER)
    elif "uid" in value:
        left_out = ("resourceVersion",)
    elif not parent and value.get("path") in PATHS_SET_BY_SERVER:
        left_out = ("value",)
    return {
        str(name): _without_versions(each, name, normalizer, depth + 1)
        for name, each in value.items()
        if name not in left_out
    }


def _parse_yaml(body: bytes, normalizer: Normalizer) -> object:
    """The events are checked first: the loader has no limit for depth or aliases."""
    import yaml  # most clients send JSON

    normalizer.spend(len(body) // STEP_BYTES)
    loader, depth = getattr(yaml, "CSafeLoader", yaml.SafeLoader), 0
    try:
        for event in yaml.parse(body, loader):
            depth += isinstance(event, yaml.CollectionStartEvent)
            depth -= isinstance(event, yaml.CollectionEndEvent)
            # Numbers such as 1:30:00 take quadratic time.
            colons = 0 if getattr(event, "style", None) else getattr(event, "value", "").count(":")
            normalizer.spend(YAML_STEPS * (1 + colons), depth)
            if isinstance(event, yaml.AliasEvent) or getattr(event, "tag", None):
                raise TooComplex
        return yaml.load(body, loader)  # noqa: S506  both loaders are safe
    except (yaml.YAMLError, OverflowError) as error:
        raise ValueError("the body is not valid YAML") from error


def _protobuf_object(request: ApiRequest, normalizer: Normalizer) -> object:
    envelope = dict(read_message(memoryview(request.http.body)[len(MAGIC) :], normalizer))
    if not request.http.body.startswith(MAGIC) or ENVELOPE_OBJECT not in envelope:
        raise ValueError("the envelope is missing")
    is_options, found = request.http.method == "DELETE", list[object]()
    for number, value in read_message(envelope[ENVELOPE_OBJECT], normalizer):
        if not is_content(request, number == STATUS):
            continue
        if is_options and number == PRECONDITIONS:
            found += number, None
        elif not is_options and number == METADATA:
            own = [
                it for it in read_message(value, normalizer) if it[0] not in SET_BY_SERVER.values()
            ]
            found += number, _protobuf_message(own, normalizer, 1)
        else:
            found += number, _protobuf_value(value, normalizer, 1)
    return found


def _protobuf_value(value: int | memoryview, normalizer: Normalizer, depth: int) -> object:
    """Without a schema, bytes are a message if they look like one. Either way, all bytes count."""
    if isinstance(value, int):
        return str(value)  # it may have more than 64 bits
    if BINARY.match(value):
        with suppress(ValueError):
            return _protobuf_message(read_message(value, normalizer), normalizer, depth + 1)
    return normalizer.text(bytes(value))


def _protobuf_message(fields: list[Field], normalizer: Normalizer, depth: int) -> object:
    normalizer.spend(len(fields), depth)
    if _is_time(fields):
        return None
    uid = dict(fields).get(REFERENCE_UID)
    if isinstance(uid, memoryview) and UUID.fullmatch(uid):
        fields = [it for it in fields if it[0] != REFERENCE_VERSION or isinstance(it[1], int)]
    return [(number, _protobuf_value(value, normalizer, depth)) for number, value in fields]


def _is_time(fields: list[Field]) -> bool:
    match fields:
        case [(1, int(seconds)), (2, int(nanoseconds))]:
            return nanoseconds < 10**9 < seconds < 2**32
        case [(1, int(seconds))]:
            return is_recent(seconds)
    return False
