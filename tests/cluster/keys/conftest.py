"""One member for the restores of Kubernetes' objects."""

from contextlib import ExitStack

import pytest

from conclave.cluster.keys import restore, sources
from conclave.cluster.keys.objects import order
from tests.support.api_member import ApiMember, ServedMember
from tests.support.etcd_process import running_etcd
from tests.support.restored_store import Store


@pytest.fixture(
    params=["conclave", pytest.param("etcd", marks=[pytest.mark.e2e, pytest.mark.long])]
)
def store(request, tmp_path, monkeypatch):
    """No controller runs here, so nothing has to wait for one."""
    monkeypatch.setattr(order, "PAUSE_S", 0)
    monkeypatch.setattr(restore, "READ_AGAIN_S", 0)
    monkeypatch.setattr(sources, "PROGRESS_S", 0.02)
    with ExitStack() as stack:
        if request.param == "etcd":
            request.getfixturevalue("clusters")
        server = running_etcd(tmp_path) if request.param == "etcd" else ServedMember(ApiMember())
        yield stack.enter_context(Store(stack.enter_context(server).address))
