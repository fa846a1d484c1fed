"""Reading names and versions from JSON and protobuf, and splitting the response of a watch."""

import gzip
import json

import pytest

from conclave.cluster.kubernetes.objects import (
    JSON,
    LEADER,
    PROTOBUF,
    READ_BYTES_MAX,
    Event,
    Summary,
    encoding_of,
    read_body,
    read_event,
)
from conclave.cluster.kubernetes.protobuf import MAGIC, encode, wrap
from conclave.cluster.traffic.kubernetes.frames import Frames
from conclave.cluster.traffic.kubernetes.status import TIMEOUT, expired_event, failure, too_old

METADATA = {"name": "db", "namespace": "shop", "resourceVersion": "300"}
DB = Summary(name="db", namespace="shop", version=300)
MESSAGE = encode({1: encode({1: "db", 3: "shop", 6: "300", 7: 1}), 2: b"x" * 200})
each_encoding = pytest.mark.parametrize("encoding", [JSON, PROTOBUF])


def read(document, **options):
    return read_body(JSON, json.dumps(document).encode(), **options)


def frame(encoding, content):
    return content + b"\n" if encoding == JSON else len(content).to_bytes(4) + content


def test_object_has_its_name_and_version():
    assert read({"metadata": METADATA}) == DB
    assert read_body(PROTOBUF, wrap("v1", "Secret", MESSAGE)) == DB


@pytest.mark.parametrize("holder", ["a", ""])
def test_lock_of_leader_election_has_its_holder(holder):
    spec = {"holderIdentity": holder}
    annotations = {"other": "x", LEADER: json.dumps(spec)}
    entries = b"".join(encode({12: encode({1: k, 2: v})}) for k, v in annotations.items())

    assert read({"kind": "Lease", "spec": spec}).holder == holder
    assert read({"kind": "Queue", "spec": spec}).holder is None
    assert read({"kind": "ConfigMap", "metadata": {"annotations": annotations}}).holder == holder
    for kind, message in (("Lease", {2: encode({1: holder})}), ("ConfigMap", {1: entries})):
        assert read_body(PROTOBUF, wrap("v1", kind, encode(message))).holder == holder


@pytest.mark.parametrize("kind", ["Status", "Table", "AllowList"])
def test_custom_resource_may_use_the_names_of_other_messages(kind):
    fields = {"items": 3, "rows": "many", "code": 7, "reason": [], "message": None}
    assert read({"kind": kind, "metadata": METADATA, **fields}) == DB


def test_list_has_its_length():
    page = {"items": [{}, {}], "metadata": {"resourceVersion": "9", "continue": "x"}}
    wire = encode({1: encode({2: "9", 3: "x"}), 2: MESSAGE}) + encode({2: MESSAGE})

    expected = Summary(version=9, items=2, continues=True)
    assert read(page, is_list=True) == expected
    assert read_body(PROTOBUF, wrap("v1", "SecretList", wire), is_list=True) == expected
    assert read({"items": None}, is_list=True) == Summary(items=0)


def test_table_stands_for_its_rows():
    table = {"kind": "Table", "metadata": {"resourceVersion": "300"}}

    assert read(table | {"rows": [{"object": {"metadata": METADATA}}]}) == DB
    assert read(table | {"rows": [{"object": None}]}) == Summary(version=300)
    assert read(table | {"rows": [{}, {}]}, is_list=True) == Summary(version=300, items=2)


@pytest.mark.parametrize("version", ["abc", "", "-1", "²", "9" * 5_000])
def test_version_that_is_not_a_number_is_0(version):
    assert read({"metadata": {"resourceVersion": version}}) == Summary()


def test_compressed_body_is_read_up_to_a_limit():
    def compressed(size):
        return gzip.compress(json.dumps({"metadata": METADATA, "data": "x" * size}).encode(), 1)

    assert read_body(JSON, compressed(1), gzipped=True) == DB
    assert read_body(JSON, compressed(READ_BYTES_MAX), gzipped=True) is None
    assert read_body(JSON, b"{}", gzipped=True) is None


@pytest.mark.parametrize(
    ("encoding", "body"),
    [
        (JSON, b"kind: Secret"),
        (JSON, b'{"metadata": 1}'),
        (JSON, b'{"metadata": {"name": "\xff"}}'),
        (JSON, b'{"code": ' + b"[" * 100_000),
        (PROTOBUF, MESSAGE),
        (PROTOBUF, wrap("v1", "Secret", MESSAGE)[:-10]),
        (PROTOBUF, MAGIC + b"\xff" * 20),
    ],
    ids=range(7),
)
def test_malformed_body_is_unreadable(encoding, body):
    assert read_body(encoding, body) is None


@each_encoding
def test_injected_errors_are_read_like_real_ones(encoding):
    status = Summary(code=410, reason="Expired", message="too old resource version: 3 (8)")

    assert read_body(encoding, failure(encoding, TIMEOUT).body) == TIMEOUT
    assert read_event(encoding, expired_event(encoding, too_old(3, 8))) == Event("ERROR", status)


@pytest.mark.parametrize(
    ("header", "encoding"),
    [
        (f"{PROTOBUF};stream=watch", PROTOBUF),
        (f"application/cbor, {JSON};as=Table;v=v1,{PROTOBUF}", JSON),
        ("application/json-patch+json", ""),
        ("*/*", ""),
    ],
)
def test_first_known_media_type_is_the_encoding(header, encoding):
    assert encoding_of(header) == encoding


@each_encoding
@pytest.mark.parametrize("step", [1, 3, 19, 21, 1_000])
def test_frames_keep_all_bytes_and_only_large_ones_are_cut(encoding, step):
    sent = [frame(encoding, b"x" * size) for size in (5, 0, 16, 17, 60, 45, 1, 19, 20, 2)]
    stream, frames, parts = b"".join(sent), Frames(encoding, bytes_max=20), []

    for start in range(0, len(stream), step):
        parts += frames.feed(stream[start : start + step])
        assert len(frames.rest) <= 20

    whole = [wire for wire, is_whole in parts if is_whole]
    assert b"".join(wire for wire, _ in parts) == stream
    assert {*whole} <= {*sent}
    assert [each for each in whole if len(each) <= 20] == [each for each in sent if len(each) <= 20]
