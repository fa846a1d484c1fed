"""`Cluster.up` without a number of nodes takes that of an existing cluster."""

from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.model.errors import Conflict
from tests.support.home import at_home

pytestmark = pytest.mark.e2e


@pytest.mark.long
def test_up_keeps_the_size_of_a_resized_cluster(tmp_path: Path) -> None:
    with at_home(tmp_path):
        with Cluster.up(1) as cluster:
            cluster.add()

            assert len([*Cluster.up()]) == 2
            with pytest.raises(Conflict, match="2 nodes, not 3"):
                Cluster.up(3)

        with Cluster.up() as cluster:
            assert len([*cluster]) == 2
