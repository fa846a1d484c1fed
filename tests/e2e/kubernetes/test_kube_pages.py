"""kubectl lists more objects than fit on a page, also after the death of the leader."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.control_plane import NEEDS_ALL, ControlPlane, Kubectl
from tests.support.polling import until
from tests.support.recovery import document

pytestmark = [pytest.mark.e2e, pytest.mark.long, NEEDS_ALL]
NAMES = [f"number-{each:04}" for each in range(1_200)]
SHOP = "/api/v1/namespaces/shop"
POD = {"schedulerName": "none", "containers": [{"name": "a", "image": "none"}]}
EVENT = {"involvedObject": {"namespace": "shop", "kind": "Pod", "name": NAMES[0]}}


@pytest.mark.parametrize("has_cache", ["true", "false"])
def test_pods_and_events_are_listed_in_pages(fresh, tmp_path, has_cache):
    cluster = fresh(3)
    with ControlPlane(cluster, "--", f"--watch-cache={has_cache}") as plane:
        kubectl, create = Kubectl(plane, tmp_path), plane.client.create
        kubectl("create namespace shop")
        until(lambda: kubectl.items("serviceaccounts"), "the default ServiceAccount")
        with ThreadPoolExecutor(4) as pool:
            [*pool.map(lambda name: create(f"{SHOP}/pods", name, spec=POD), NAMES)]
            [*pool.map(lambda name: create(f"{SHOP}/events", name, **EVENT), NAMES)]

        def assert_complete():
            for kind in "pods", "events":
                for size in 500, 400, 70:  # kubectl's default, a divisor, and many pages
                    lines = kubectl(f"get {kind} -n shop --chunk-size={size} -o name").split()
                    assert [each.partition("/")[2] for each in lines] == NAMES
                page = plane.client.get(f"{SHOP}/{kind}?limit=500")
                assert (len(page["items"]), page["metadata"]["remainingItemCount"]) == (500, 700)

        assert_complete()
        document(cluster, "kill", "leader")
        assert_complete()
