"""Puts the changes of a write to Kubernetes into words (`Record.changes`). Pure.

spec.replicas=3, spec.containers[name=web].image="web:2", metadata.labels.tier removed
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

import msgspec

from conclave.cluster.kubernetes.paths import Item, Path, path_text
from conclave.cluster.model.trace import CUT, Value
from conclave.cluster.traffic.chain.describe import (
    VALUE_BYTES_MAX,
    Words,
    short_text,
    shown_value,
    value_text,
)
from conclave.cluster.traffic.chain.kube_describe import describe_key, is_confidential
from conclave.cluster.traffic.kubernetes.request import ApiRequest
from conclave.cluster.traffic.writes.changes import Change, changes_of
from conclave.cluster.traffic.writes.seen import Seen

LENGTH_MAX: Final = 240
"""After this many characters, further fields are only counted."""
CONTEXT_BYTES: Final = 20
"""A long value begins this far before its first difference."""
HIDDEN: Final = "(hidden)"
NO_CHANGE: Final = "(no change)"
MINOR: Final = frozenset(
    {"metadata", "selector", "ownerReferences", "lastTransitionTime", "lastUpdateTime"}
    | {"involvedObject", "regarding"}
)
"""Fields that say least about a write."""


def describe_changes(request: ApiRequest, seen: Seen) -> Words:
    """Return the fields that a request changes; none unless it writes a readable object."""
    if request.verb not in ("create", "update", "patch") or request.is_stream:
        return Words()
    changes = sorted(changes_of(request, seen), key=_rank)
    words = dict[str, Value | None]()
    for place, change in enumerate(changes):
        if sum(map(len, words)) > LENGTH_MAX:
            words[f"and {len(changes) - place} more"] = None
            break
        if is_confidential(request):
            words[_hidden_words(change)] = None
        else:
            words.setdefault(*_words(change))
    return Words(", ".join(words), values=tuple(filter(None, words.values())))


def _rank(change: Change) -> tuple[bool, bool, bool, int]:
    """Changed fields precede new ones. Removed ones are last: the server restores its defaults."""
    is_unnamed = any(isinstance(each, int) for each in change.path)
    return change.new is None, change.old is None, is_unnamed, len(MINOR.intersection(change.path))


def _hidden_words(change: Change) -> str:
    """Only a path such as `data.password` appears. A longer one may contain a value."""
    path = tuple(each for each in change.path[:2] if not isinstance(each, Item))
    is_removed = change.new is None and path == change.path
    return _path_text(path) + (" removed" if is_removed else f"={HIDDEN}")


def _words(change: Change) -> tuple[str, Value | None]:
    """Return the words of a change, and the value that they show."""
    path, old, new = _path_text(change.path), change.old, change.new
    if new is None:
        return f"{path} removed", None
    if new and isinstance(new, dict | list):
        return f"{path}={HIDDEN}", None
    if isinstance(new, str):
        texts = old if isinstance(old, str) else "", new
        before, after = (each.encode(errors="surrogatepass") for each in texts)
        value = shown_value(after, _text(before, after))
    else:
        try:
            encoded = msgspec.json.encode(new)
        except ValueError:  # YAML has numbers of any length
            return f"{path}={CUT}", None
        value = shown_value(encoded, short_text(encoded.decode()))
    return f"{path}={value.text}", value


def _text(before: bytes, after: bytes) -> str:
    equal = bisect_left(range(len(after)), True, key=lambda at: before[: at + 1] != after[: at + 1])
    if len(after) <= VALUE_BYTES_MAX or equal <= CONTEXT_BYTES:
        return value_text(after)
    rest = after[equal - CONTEXT_BYTES :].lstrip(bytes(range(0x80, 0xC0)))  # a part of a character
    text = value_text(rest)
    return f'"{CUT}{text[1:]}' if text.startswith('"') else f"({len(after)} bytes)"


def _path_text(path: Path) -> str:
    return describe_key(path_text(path))
