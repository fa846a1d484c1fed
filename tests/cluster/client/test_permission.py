"""A permission refuses every write that is not the drill's own."""

from __future__ import annotations

import pytest
from google.protobuf.message import Message

from conclave.cluster.client.permission import LOCK_KEY, OWN_KEYS, Permission
from conclave.cluster.model.errors import Unsafe
from conclave.node.proto import election, lock, rpc

OWN, END = OWN_KEYS + b"k", OWN_KEYS[:-1] + b"0"
PERMISSION = Permission(faults={"kill": ("a",)}, lease_mark=7, prefixes=("/shop/", "drill/.c"))
FOREIGN = 8 << 32 | 1
FOREIGN_LEADER = election.LeaderKey(key=OWN, lease=FOREIGN)


def nested(key: bytes, lease: int = 0) -> rpc.TxnRequest:
    inner = rpc.TxnRequest(
        failure=[rpc.RequestOp(request_put=rpc.PutRequest(key=key, lease=lease))]
    )
    return rpc.TxnRequest(success=[rpc.RequestOp(request_txn=inner)])


@pytest.mark.parametrize(
    ("method", "asked"),
    [
        ("KV/Put", rpc.PutRequest(key=OWN)),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=OWN_KEYS, range_end=END)),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"/shop/", range_end=b"/shop0")),
        ("KV/Txn", nested(OWN)),
        ("Lock/Lock", lock.LockRequest(name=b"/shop")),
        ("KV/Put", rpc.PutRequest(key=OWN, lease=7 << 32 | 1)),
        ("Election/Resign", election.ResignRequest(leader=election.LeaderKey(key=OWN))),
        ("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=7 << 32 | 1)),
    ],
)
def test_own_write_is_permitted(method: str, asked: Message) -> None:
    PERMISSION.check_write(method, asked.SerializeToString())


@pytest.mark.parametrize(
    ("method", "asked"),
    [
        ("KV/Put", rpc.PutRequest(key=b"drill/rig-7")),
        ("KV/Put", rpc.PutRequest(key=LOCK_KEY)),
        ("KV/Put", rpc.PutRequest(key=END)),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=OWN, range_end=b"\0")),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=OWN, range_end=END + b"\0")),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"a", range_end=END)),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"/shop/", range_end=b"/shop1")),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"drill/.c", range_end=b"drill/.d")),
        ("KV/Txn", nested(b"theirs")),
        ("KV/Put", rpc.PutRequest(key=b"/shop/cart", lease=FOREIGN)),
        ("KV/Txn", nested(OWN, FOREIGN)),
        ("Lock/Lock", lock.LockRequest(name=b"/shop", lease=FOREIGN)),
        ("Election/Campaign", election.CampaignRequest(name=b"/shop", lease=FOREIGN)),
        ("Election/Proclaim", election.ProclaimRequest(leader=FOREIGN_LEADER)),
        ("Election/Resign", election.ResignRequest(leader=FOREIGN_LEADER)),
        ("Lock/Lock", lock.LockRequest(name=b"theirs")),
        ("Lock/Unlock", lock.UnlockRequest(key=LOCK_KEY)),
        ("Election/Campaign", election.CampaignRequest(name=b"theirs")),
        ("Election/Proclaim", election.ProclaimRequest(leader=election.LeaderKey(key=b"theirs"))),
        ("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=5)),
        ("KV/Compact", rpc.CompactionRequest(revision=2)),
        ("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=8 << 32)),
        ("Maintenance/Alarm", rpc.AlarmRequest()),
        ("Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=1)),
    ],
)
def test_other_write_is_refused(method: str, asked: Message) -> None:
    with pytest.raises(Unsafe):
        PERMISSION.check_write(method, asked.SerializeToString())


def test_compaction_needs_its_own_permission() -> None:
    Permission(compaction=True).check_write("KV/Compact", b"")


def test_restart_of_a_leader_includes_its_transfer() -> None:
    Permission(faults={"restart": ("a",)}).check_fault("transfer", ["a"])


def test_fault_is_permitted_for_its_members_only() -> None:
    PERMISSION.check_fault("kill", ["a"])

    with pytest.raises(Unsafe, match="kill b is not in the approved plan"):
        PERMISSION.check_fault("kill", ["a", "b"])
    with pytest.raises(Unsafe, match="pause a is not in the approved plan"):
        PERMISSION.check_fault("pause", ["a"])
