"""Puts the requests and responses of etcd's API into the words of a trace. Pure.

    txn  /lock/a  if create = 0: put "me" with lease 694d  →  succeeded, rev 41

Only the fields that are named here appear, so passwords and tokens cannot. Each value that appears
is also listed in `Words.values`, so that a report can hide it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from hashlib import blake2b
from itertools import islice
from typing import Any, Final, NamedTuple

from conclave.cluster.host.digest_key import digest_key
from conclave.cluster.model.trace import CUT, FROM_NOW, HTTP, KEEP_ALIVE, Value
from conclave.node.machine.interval import prefix_end
from conclave.node.proto import kv, rpc

VALUE_BYTES_MAX: Final = 48
DIGEST_BYTES: Final = 6
KEY_BYTES_MAX: Final = 512
WRITES_MAX: Final = 256
LAST_KEY: Final = "\U0010ffff"
ITEMS_MAX: Final = 4
"""Comparisons, operations or keys of one message that are shown."""
VERBS: Final = {
    "KV/RangeStream": "range",  # a client chooses it by the server's version
    "KV/DeleteRange": "delete",
    "Lease/LeaseGrant": "grant",
    "Lease/LeaseRevoke": "revoke",
    "Lease/LeaseKeepAlive": KEEP_ALIVE,
    "Lease/LeaseTimeToLive": "ttl",
    "Lease/LeaseLeases": "leases",
    "Health/Check": "health",
    "Health/Watch": "health",
}
"""Other methods have their own name: `range`, `member-list`."""
TARGETS: Final = {
    rpc.Compare.VERSION: ("version", "version"),
    rpc.Compare.CREATE: ("create", "create_revision"),
    rpc.Compare.MOD: ("mod", "mod_revision"),
    rpc.Compare.VALUE: ("value", "value"),
    rpc.Compare.LEASE: ("lease", "lease"),
}
"""What a comparison looks at: its word, and its field."""
SIGNS: Final = {
    rpc.Compare.EQUAL: "=",
    rpc.Compare.GREATER: ">",
    rpc.Compare.LESS: "<",
    rpc.Compare.NOT_EQUAL: "!=",
}
ORDERS: Final = {number: name.lower() for name, number in rpc.RangeRequest.SortTarget.items()}
EXPIRED: Final = "expired or revoked"


class Words(NamedTuple):
    """A request or a response."""

    text: str = ""
    key: bytes = b""
    lease: int = 0
    failed: bool = False
    """The response has no error status, but says that the request has failed."""
    ttl_s: int = 0
    values: tuple[Value, ...] = ()
    """The values in `text`, in their order."""


@lru_cache(maxsize=256)
def verb_of(method: str) -> str:
    """Return the verb of a method, or `http` for a page."""
    if method.startswith("/"):
        return HTTP
    name = method.rpartition("/")[2][:VALUE_BYTES_MAX]
    return VERBS.get(method) or re.sub("(?<=[a-z])(?=[A-Z])", "-", name).lower()


def key_text(key: bytes) -> str:
    """Return a key as text. Bytes that are not UTF-8 are escaped."""
    cut = CUT if len(key) > KEY_BYTES_MAX else ""
    return key[:KEY_BYTES_MAX].decode(errors="backslashreplace") + cut


def short_text(text: str) -> str:
    """Return the beginning of a name or an error."""
    return text[:KEY_BYTES_MAX] + CUT if len(text) > KEY_BYTES_MAX else text


def value_text(value: bytes) -> str:
    """Return the beginning of a value in quotes, or the size of one that is not text."""
    text = value[:VALUE_BYTES_MAX].decode(errors="replace")
    if len(value) > VALUE_BYTES_MAX:
        text = text.removesuffix("\N{REPLACEMENT CHARACTER}") + CUT
    if "\N{REPLACEMENT CHARACTER}" in text or not "".join(text.split()).isprintable():
        return f"({len(value)} bytes)"
    return f'"{text}"'


def shown_value(value: bytes, text: str = "") -> Value:
    """Return a value with its words, which are by default those of `value_text`."""
    digest = blake2b(value, key=digest_key(), digest_size=DIGEST_BYTES).hexdigest()
    return Value(text or value_text(value), len(value), digest)


def undecoded(size: int, *, compressed: bool = False) -> str:
    """Return the words of a message that was not decoded. `size` is in bytes; 0 = unknown."""
    if not size:
        return "(not decoded)"
    unit = "bytes compressed" if compressed else "bytes"
    return f"({size} {unit}, not decoded)"


def describe_request(method: str, request: Any) -> Words:
    """Return the words of a request."""
    describe = REQUESTS.get(method)
    return Words() if describe is None else describe(request)


def describe_response(method: str, response: Any, key: bytes) -> Words:
    """Return the words of a response. `key` is that of the request, and is not repeated."""
    describe = RESPONSES.get(method)
    return Words() if describe is None else describe(response, key)


def describe_range(response: Any, key: bytes, left_out: int = 0) -> Words:
    """Return the words of a range's response, which lacks its last `left_out` keys."""
    values = list[Value]()
    text = _listed(_found(response, key, values, left_out), _revision(response).text)
    return Words(text, values=tuple(values))


def written_ranges(method: str, request: Any) -> tuple[tuple[str, str], ...]:
    """Return `Record.ranges` for a request; None = it is not decoded."""
    if request is None or method not in ("KV/DeleteRange", "KV/Txn"):
        return ()
    writes = _writes_in(request) if method == "KV/Txn" else [request]
    pairs = {(it.key, getattr(it, "range_end", b"")) for it in islice(writes, WRITES_MAX)}
    if len(pairs) <= 1 and not any(end for _, end in pairs):
        return ()
    ranges = sorted(
        (key_text(key), LAST_KEY if end == b"\0" else key_text(end or key + b"\0"))
        for key, end in pairs
    )
    merged = ranges[0][0], max(end for _, end in ranges)
    return (merged,) if len(ranges) > ITEMS_MAX else tuple(ranges)


def _writes_in(txn: Any) -> Iterator[Any]:
    for each in (*txn.success[:WRITES_MAX], *txn.failure[:WRITES_MAX]):
        kind = each.WhichOneof("request")
        if kind in ("request_put", "request_delete_range"):
            yield getattr(each, kind)
        elif kind == "request_txn":
            yield from _writes_in(each.request_txn)


def describe_watch(create: Any) -> Words:
    """Return the words of a request that creates a watch."""
    start = f"from rev {create.start_revision}" if create.start_revision else FROM_NOW
    filters = (f"no {'delete' if each else 'put'}s" for each in create.filters[:ITEMS_MAX])
    return Words(_listed(_extent(create), start, *filters), create.key)


def describe_event(event: Any) -> Words:
    """Return the words of a change that a watch has delivered."""
    pair = event.kv
    if event.type == kv.Event.DELETE:
        return Words(f"delete, rev {pair.mod_revision}", pair.key, event.prev_kv.lease)
    value = shown_value(pair.value)
    text = f"put {value.text}{_with_lease(pair.lease)}, rev {pair.mod_revision}"
    return Words(text, pair.key, pair.lease, values=(value,))


# Requests.


def _range(request: Any) -> Words:
    order = ""
    if request.sort_order or request.sort_target:
        name = ORDERS.get(request.sort_target, "key")
        order = f"by {name}"
        if request.sort_order == rpc.RangeRequest.DESCEND:
            order += " descending"
    text = _listed(
        _extent(request),
        f"at rev {request.revision}" if request.revision > 0 else "",
        f"create <= {request.max_create_revision}" if request.max_create_revision else "",
        f"create >= {request.min_create_revision}" if request.min_create_revision else "",
        f"mod <= {request.max_mod_revision}" if request.max_mod_revision else "",
        f"mod >= {request.min_mod_revision}" if request.min_mod_revision else "",
        order,
        f"limit {request.limit}" if request.limit else "",
        "count only" if request.count_only else "",
        "keys only" if request.keys_only else "",
        "serializable" if request.serializable else "",
    )
    return Words(text, request.key)


def _streamed_range(request: Any) -> Words:
    words = _range(request)
    return words._replace(text=_listed(words.text, "streamed"))


def _put(request: Any) -> Words:
    lease = " with the same lease" if request.ignore_lease else _with_lease(request.lease)
    if request.ignore_value:
        return Words(f"the same value{lease}", request.key, request.lease)
    value = shown_value(request.value)
    return Words(value.text + lease, request.key, request.lease, values=(value,))


def _delete(request: Any) -> Words:
    return Words(_extent(request), request.key)


def _txn(request: Any) -> Words:
    """The key is that of the first write, else that of the first read or comparison."""
    both = [*request.success[:ITEMS_MAX], *request.failure[:ITEMS_MAX]]
    operations = [_operation(each) for each in both]
    ranked = [words for verb, words in sorted(operations, key=lambda each: each[0] == "range")]
    keys = [*(words.key for words in ranked), *(each.key for each in request.compare[:1])]
    key = next(filter(None, keys), b"")
    shown = [_spaced(verb, _other(words.key, key), words.text) for verb, words in operations]
    middle = min(len(request.success), ITEMS_MAX)
    then, otherwise = shown[:middle], shown[middle:]
    text = _some(then, len(request.success), "; ") or "nothing"
    values = list[Value]()
    if request.compare:
        compared = [_comparison(each, key, values) for each in request.compare[:ITEMS_MAX]]
        text = f"if {_some(compared, len(request.compare), ' and ')}: {text}"
    if otherwise:
        text += f"; else {_some(otherwise, len(request.failure), '; ')}"
    values += [value for _, words in operations for value in words.values]
    lease = next((words.lease for words in ranked if words.lease), 0)
    return Words(text, key, lease, values=tuple(values))


def _operation(operation: Any) -> tuple[str, Words]:
    match operation.WhichOneof("request"):
        case "request_range":
            return "range", _range(operation.request_range)
        case "request_put":
            return "put", _put(operation.request_put)
        case "request_delete_range":
            return "delete", _delete(operation.request_delete_range)
        case _:
            return "txn", Words(CUT)


def _comparison(compare: Any, key: bytes, values: list[Value]) -> str:
    word, field = TARGETS.get(compare.target, TARGETS[rpc.Compare.VERSION])
    value = getattr(compare, field)
    shown = _value(value, values) if word == "value" else f"{value:x}" if word == "lease" else value
    subject = _listed(_other(compare.key, key), _extent(compare))
    if subject:
        word += f"({subject})"
    return f"{word} {SIGNS.get(compare.result, '?')} {shown}"


def _of_lease(request: Any) -> Words:
    return Words(f"lease {request.ID:x}", lease=request.ID)


def _of_leader(leader: Any, text: str = "") -> Words:
    return Words(_spaced(text, "as", key_text(leader.key)), leader.name, leader.lease)


def _campaign(request: Any) -> Words:
    value = shown_value(request.value)
    text = value.text + _with_lease(request.lease)
    return Words(text, request.name, request.lease, values=(value,))


def _proclaim(request: Any) -> Words:
    value = shown_value(request.value)
    return _of_leader(request.leader, value.text)._replace(values=(value,))


def _of_name(request: Any) -> Words:
    return Words(short_text(request.name))


REQUESTS: Final[Mapping[str, Callable[[Any], Words]]] = {
    "KV/Range": _range,
    "KV/RangeStream": _streamed_range,
    "KV/Put": _put,
    "KV/DeleteRange": _delete,
    "KV/Txn": _txn,
    "KV/Compact": lambda it: Words(f"up to rev {it.revision}"),
    "Lease/LeaseGrant": lambda it: Words(f"ttl {it.TTL}s", lease=it.ID),
    "Lease/LeaseRevoke": _of_lease,
    "Lease/LeaseKeepAlive": _of_lease,
    "Lease/LeaseTimeToLive": _of_lease,
    "Lock/Lock": lambda it: Words(_with_lease(it.lease).strip(), it.name, it.lease),
    "Lock/Unlock": lambda it: Words("", it.key),
    "Election/Campaign": _campaign,
    "Election/Proclaim": _proclaim,
    "Election/Resign": lambda it: _of_leader(it.leader),
    "Election/Leader": lambda it: Words("", it.name),
    "Election/Observe": lambda it: Words("", it.name),
    "Auth/Authenticate": _of_name,
    "Auth/UserAdd": _of_name,
    "Auth/UserDelete": _of_name,
    "Auth/UserChangePassword": _of_name,
    "Auth/UserGrantRole": lambda it: Words(short_text(f"{it.role} to {it.user}")),
    "Auth/RoleAdd": _of_name,
    "Auth/RoleGrantPermission": lambda it: Words(short_text(f"to {it.name}"), it.perm.key),
}


# Responses.


def _revision(response: Any, _: bytes = b"") -> Words:
    return Words(f"rev {response.header.revision}")


def _found(response: Any, key: bytes, values: list[Value], left_out: int = 0) -> str:
    sent = len(response.kvs) + left_out
    shown = _some([_pair(each, key, values) for each in response.kvs[:ITEMS_MAX]], sent, ", ")
    if response.count != sent:
        return f"count {response.count}: {shown}" if shown else f"count {response.count}"
    return shown or "no key"


def _pair(pair: Any, key: bytes, values: list[Value]) -> str:
    created = f"create {pair.create_revision}" if pair.create_revision != pair.mod_revision else ""
    facts = _listed(
        created, f"mod {pair.mod_revision}", f"lease {pair.lease:x}" if pair.lease else ""
    )
    return _spaced(_other(pair.key, key), _value(pair.value, values), f"({facts})")


def _deleted(response: Any, _: bytes) -> Words:
    return Words(f"deleted {response.deleted}, rev {response.header.revision}")


def _transacted(response: Any, key: bytes) -> Words:
    values = list[Value]()
    results = [
        f"found {_found(each.response_range, key, values)}"
        if each.HasField("response_range")
        else f"deleted {each.response_delete_range.deleted}"
        for each in response.responses[:ITEMS_MAX]
        if each.HasField("response_range") or each.HasField("response_delete_range")
    ]
    if results and len(response.responses) > ITEMS_MAX:
        results.append(CUT)
    verdict = "succeeded" if response.succeeded else "comparison failed"
    return Words(_listed(verdict, *results, _revision(response).text), values=tuple(values))


def _granted(response: Any, _: bytes) -> Words:
    text = f"lease {response.ID:x}, ttl {response.TTL}s"
    return Words(text, lease=response.ID, ttl_s=response.TTL)


def _renewed(response: Any, _: bytes) -> Words:
    if response.TTL <= 0:
        return Words(EXPIRED, failed=True)
    return Words(f"ttl {response.TTL}s", ttl_s=response.TTL)


def _time_left(response: Any, _: bytes) -> Words:
    left = f"{response.TTL}s of {response.grantedTTL}s left"
    return Words(left) if response.TTL >= 0 else Words(EXPIRED, failed=True)


def _leader(response: Any, _: bytes) -> Words:
    values = list[Value]()
    text = f"leader {_pair(response.kv, b'', values)}"
    return Words(text, lease=response.kv.lease, values=tuple(values))


RESPONSES: Final[Mapping[str, Callable[[Any, bytes], Words]]] = {
    "KV/Range": describe_range,
    "KV/Put": _revision,
    "KV/DeleteRange": _deleted,
    "KV/Txn": _transacted,
    "Lease/LeaseGrant": _granted,
    "Lease/LeaseRevoke": _revision,
    "Lease/LeaseKeepAlive": _renewed,
    "Lease/LeaseTimeToLive": _time_left,
    "Lease/LeaseLeases": lambda it, _: Words(f"count {len(it.leases)}"),
    "Lock/Lock": lambda it, _: Words(f"holds {key_text(it.key)}, rev {it.header.revision}"),
    "Lock/Unlock": _revision,
    "Election/Campaign": lambda it, _: Words(f"leads as {key_text(it.leader.key)}"),
    "Election/Proclaim": _revision,
    "Election/Resign": _revision,
    "Election/Leader": _leader,
    "Election/Observe": _leader,
    "Cluster/MemberList": lambda it, _: Words(f"count {len(it.members)}"),
    "Maintenance/Status": lambda it, _: Words(f"leader {it.leader:x}, term {it.raftTerm}"),
}


# Parts.


def _value(value: bytes, values: list[Value]) -> str:
    """Return the words of a value, and add it to `values`."""
    values.append(shown_value(value))
    return values[-1].text


def _extent(request: Any) -> str:
    """The keys that a request names besides its first one."""
    end = request.range_end
    if not end:
        return ""
    if end == b"\0":
        return "and all later keys"
    return "prefix" if end == prefix_end(request.key) else f"up to {key_text(end)}"


def _other(key: bytes, known: bytes) -> str:
    return "" if key == known else key_text(key)


def _with_lease(lease: int) -> str:
    return f" with lease {lease:x}" if lease else ""


def _some(shown: Sequence[str], count: int, separator: str) -> str:
    rest = [f"{count - len(shown)} more"] if count > len(shown) else []
    return separator.join([*shown, *rest])


def _listed(*parts: str) -> str:
    return ", ".join(filter(None, parts))


def _spaced(*parts: str) -> str:
    return " ".join(filter(None, parts))
