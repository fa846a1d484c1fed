"""The hints of failed requests to etcd."""

import re

from conclave.tools.cli.framework.etcd_failures import call_failure

FULL = (8, "etcdserver: mvcc: database space exceeded")


def test_full_database_of_a_connected_cluster_is_repaired_by_conclave():
    advice = call_failure(*FULL, external=True, cluster="prod").advice

    assert [each.method for each in advice.commands] == ["repair"]


def test_each_command_for_a_full_database_at_endpoints_names_them():
    hint = call_failure(*FULL, external=True).hint

    assert re.findall(r"etcdctl --endpoints URL (\w+)", hint) == ["compact", "defrag", "alarm"]
