"""The order of a command that acts on one node at a time."""

from types import SimpleNamespace

from conclave.cluster.members.order import leader_last


def test_leader_is_last_even_if_it_changes_meanwhile():
    leadership, done = SimpleNamespace(leader="n1"), []
    nodes = [SimpleNamespace(name=name) for name in ("n1", "n2", "n3")]

    for (node,) in leader_last(leadership, lambda _: (), nodes):
        done.append(node.name)
        leadership.leader = "n3"

    assert done == ["n2", "n1", "n3"]
