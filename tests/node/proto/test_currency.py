"""The checked-in protobuf modules match the .proto files, and do not clash with those of other etcd
clients."""

from __future__ import annotations

import re
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import pytest
from google.protobuf.descriptor import FileDescriptor
from packaging.version import Version

import conclave.node.proto
from conclave.node.proto import (
    auth,
    bulk_pb2,
    election,
    health,
    kv,
    lock,
    reflection,
    reflection_alpha,
    rpc,
)
from tests.generators import proto

DIRECTORY = Path(conclave.node.proto.__path__[0])
MODULES = {
    "auth": auth,
    "bulk": bulk_pb2,
    "election": election,
    "health": health,
    "kv": kv,
    "lock": lock,
    "reflection": reflection,
    "reflection_alpha": reflection_alpha,
    "rpc": rpc,
}


@pytest.fixture(scope="module")
def regenerated(tmp_path_factory: pytest.TempPathFactory) -> Path:
    target = tmp_path_factory.mktemp("proto")
    proto.generate(target)
    return target / proto.PROTO


def test_every_source_has_a_module() -> None:
    assert {source.stem for source in proto.sources()} == set(MODULES)


@pytest.mark.parametrize("name", MODULES)
def test_generated_text_is_current(name: str, regenerated: Path) -> None:
    ours, fresh = DIRECTORY / f"{name}_pb2.py", regenerated / f"{name}_pb2.py"

    assert ours.read_text() == fresh.read_text()
    assert ours.with_suffix(".pyi").read_text() == fresh.with_suffix(".pyi").read_text()


def test_generated_code_runs_with_the_oldest_protobuf_allowed() -> None:
    (allowed,) = (
        each.removeprefix("protobuf>=")
        for each in metadata.requires("conclave-cluster") or []
        if each.startswith("protobuf>=")
    )
    (generated,) = re.findall(
        r"Protobuf Python Version: (.*)", (DIRECTORY / "rpc_pb2.py").read_text()
    )

    assert Version(generated) <= Version(allowed)


def test_messages_live_beside_another_clients() -> None:
    """Another client registers clashing messages in the shared pool, before and after ours."""
    script = (
        "from google.protobuf import descriptor_pb2, descriptor_pool\n"
        "def clash(name):\n"
        "    file = descriptor_pb2.FileDescriptorProto(name=name, package='etcdserverpb')\n"
        "    file.message_type.add(name='PutRequest').field.add(\n"
        "        name='other', number=1, type=5, label=1)\n"
        "    descriptor_pool.Default().AddSerializedFile(file.SerializeToString())\n"
        "clash('node/proto/rpc.proto')\n"
        "from conclave.node.proto import rpc\n"
        "assert rpc.PutRequest(key=b'k').SerializeToString() == b'\\n\\x01k'\n"
    )
    subprocess.run([sys.executable, "-c", script], check=True, cwd=DIRECTORY.parent.parent)


def test_shared_pool_does_not_know_our_messages() -> None:
    script = """
from google.protobuf import descriptor_pool
from conclave.node.proto import auth, rpc
try:
    descriptor_pool.Default().FindMessageTypeByName("etcdserverpb.PutRequest")
except KeyError:
    raise SystemExit(0)
raise SystemExit("it does")
"""
    # In a process of its own: clients that others wrote put theirs into it.
    subprocess.run([sys.executable, "-c", script], check=True, cwd=DIRECTORY.parent.parent)


def test_unknown_fields_of_later_releases_survive() -> None:
    later = rpc.PutRequest(key=b"k").SerializeToString() + b"\xf8\x07\x05"

    assert rpc.PutRequest.FromString(later).SerializeToString() == later


def test_descriptors_name_etcds_packages() -> None:
    files: dict[str, FileDescriptor] = {name: mod.DESCRIPTOR for name, mod in MODULES.items()}

    assert {name: file.package for name, file in files.items()} == {
        "auth": "authpb",
        "bulk": "conclave",  # not a part of the API
        "election": "v3electionpb",
        "health": "grpc.health.v1",
        "kv": "mvccpb",
        "lock": "v3lockpb",
        "reflection": "grpc.reflection.v1",
        "reflection_alpha": "grpc.reflection.v1alpha",
        "rpc": "etcdserverpb",
    }


def test_services_name_etcds_methods() -> None:
    counts = {
        service.full_name: len(service.methods)
        for module in MODULES.values()
        for service in module.DESCRIPTOR.services_by_name.values()
    }

    assert counts == {
        "etcdserverpb.KV": 6,
        "etcdserverpb.Watch": 1,
        "etcdserverpb.Lease": 5,
        "etcdserverpb.Cluster": 5,
        "etcdserverpb.Maintenance": 8,
        "etcdserverpb.Auth": 17,
        "v3lockpb.Lock": 2,
        "v3electionpb.Election": 5,
        "grpc.health.v1.Health": 2,
        "grpc.reflection.v1.ServerReflection": 1,
        "grpc.reflection.v1alpha.ServerReflection": 1,
    }


def test_generation_refuses_output_of_unknown_shape() -> None:
    with pytest.raises(proto.GenerationFailed, match="exactly one"):
        proto.with_private_pool("print('no pool in here')")
