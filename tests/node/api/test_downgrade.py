"""Maintenance.Downgrade over the wire."""

from __future__ import annotations

import json
from urllib.request import urlopen

import pytest

from conclave.node.proto import rpc
from conclave.node.release import ETCD_VERSION
from tests.support.api_client import ApiClient, Failed
from tests.support.api_member import ApiMember, ServedMember

DOWNGRADE = "/etcdserverpb.Maintenance/Downgrade"
STATUS = "/etcdserverpb.Maintenance/Status"
Request = rpc.DowngradeRequest
VALIDATE, ENABLE, CANCEL = Request.VALIDATE, Request.ENABLE, Request.CANCEL
FORMAT = Failed(3, "etcdserver: wrong downgrade target version format")
TARGET = Failed(3, "etcdserver: invalid downgrade target version")
RUNNING = Failed(9, "etcdserver: cluster has a downgrade job in progress")


def ask(client: ApiClient, action: Request.DowngradeAction, version: str = "") -> str | Failed:
    """The version in the answer, or the refusal."""
    answer = client.raw(DOWNGRADE, Request(action=action, version=version).SerializeToString())
    if isinstance(answer, Failed):
        return answer
    response = rpc.DowngradeResponse.FromString(answer)
    assert response.header.member_id == 0xA1
    return response.version


def shown(client: ApiClient) -> rpc.DowngradeInfo:
    return client.call(STATUS, rpc.StatusRequest(), rpc.StatusResponse).downgradeInfo


def test_downgrade_from_validation_to_its_end(client: ApiClient) -> None:
    before = shown(client)
    steps = [
        ask(client, VALIDATE, "3.6"),
        ask(client, CANCEL),
        ask(client, ENABLE, "3.6.14"),
        ask(client, VALIDATE, "3.6"),
        ask(client, ENABLE, "3.6"),
        ask(client, VALIDATE, "3.5"),
        ask(client, ENABLE, "3.5"),
    ]
    during = shown(client)
    end = ask(client, CANCEL)

    # As etcd 3.7.5 answers once its cluster version is 3.6.
    assert steps == ["3.7", "3.7", "3.7", TARGET, TARGET, RUNNING, RUNNING]
    assert before == rpc.DowngradeInfo()
    assert during == rpc.DowngradeInfo(enabled=True, targetVersion="3.6.0")
    assert (end, shown(client)) == ("3.6", rpc.DowngradeInfo())
    assert ask(client, VALIDATE, "3.6") == "3.7"


def test_cluster_has_the_target_version_until_the_downgrade_is_cancelled(
    served: ServedMember, client: ApiClient
) -> None:
    for action, expected in [(ENABLE, "3.6"), (CANCEL, "3.7")]:
        ask(client, action, "3.6")

        status = client.call(STATUS, rpc.StatusRequest(), rpc.StatusResponse)
        with urlopen(f"http://{served.address}/version") as page:
            versions = json.load(page)
        with urlopen(f"http://{served.address}/metrics") as page:
            metrics = page.read().decode()

        assert versions["etcdserver"] == status.version == ETCD_VERSION
        assert versions["etcdcluster"] == versions["storage"] == f"{expected}.0"
        assert status.storageVersion == f"{expected}.0"
        assert f'etcd_cluster_version{{cluster_version="{expected}"}} 1' in metrics


@pytest.mark.parametrize("action", [VALIDATE, ENABLE])
@pytest.mark.parametrize(
    ("version", "refusal"),
    [("", FORMAT), ("old", FORMAT), ("3.7", TARGET), ("3.8.1", TARGET), ("3.5", TARGET)],
)
def test_invalid_downgrade_is_refused(
    client: ApiClient, action: Request.DowngradeAction, version: str, refusal: Failed
) -> None:
    assert ask(client, action, version) == refusal


def test_unknown_action_is_refused(client: ApiClient) -> None:
    assert client.raw(DOWNGRADE, b"\x08\x07") == Failed(2, "etcdserver: unknown method")


def test_validation_needs_a_quorum() -> None:
    with (
        ServedMember(ApiMember(timeout_seconds=0.05)) as served,
        ApiClient(served.address) as client,
    ):
        served.call(served.member.lose_leader)

        refused = client.raw(DOWNGRADE, b"\x12\x033.5")

    assert isinstance(refused, Failed)
    assert refused.code == 14
