"""The engine of a target notices a pause without effect, whichever fault follows it."""

import signal
from types import SimpleNamespace

import msgspec
import pytest

from conclave.cluster.client.permission import Permission
from conclave.cluster.engine.effect import SIGNS
from conclave.cluster.engine.target import ObservedMember, TargetCluster, TargetEngine, TargetMember
from conclave.cluster.engine.target_access import DrillLock
from conclave.cluster.model.state import State
from conclave.cluster.observe.observation import Observation
from conclave.cluster.process.attendant import Outside
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.table import Node, Table


class PausedMember:
    """The only member of a target, for which the command `pause` has returned."""

    def __init__(self, directory, signalled=0):
        member = TargetMember(
            name="a", id=1, endpoint="", process=Outside(check=":"), database_bytes_max=1
        )
        cluster = TargetCluster(members=(member,), permission=Permission(quorum_loss=True))
        config = SimpleNamespace(name="drill", target=msgspec.json.encode(cluster))
        self.engine = TargetEngine(config, ClusterPaths(directory, directory), None, None)
        self.node = Node(name="a", member_id=1, endpoint="", page=None, state=State.PAUSED)
        self.node.signalled = signalled
        attendant, effect = SimpleNamespace(replaced=None), self.engine._effects["a"]
        self._observed = ObservedMember(member, self.node, attendant, None, effect)
        self.engine._observed["a"] = self._observed
        self.engine.on_hit(self.node)

    def check_hit(self):
        self.engine.check_hit(Table([self.node]), ["a"])

    def objection_after_responses(self):
        for _ in range(SIGNS):
            self._observed.answered(Observation(member_id=1))
        return self.engine.for_programs({"nodes": [], "tls": None})["target"]["objection"]


@pytest.fixture(autouse=True)
def _without_lock(monkeypatch):
    monkeypatch.setattr(DrillLock, "take", lambda _: None)


def test_partition_of_a_paused_member_keeps_the_check_of_its_pause(tmp_path):
    paused = PausedMember(tmp_path)

    paused.check_hit()

    assert "a still responds after its 'pause' command" in paused.objection_after_responses()


def test_paused_member_may_respond_while_it_is_killed(tmp_path):
    paused = PausedMember(tmp_path)

    paused.check_hit()
    paused.node.signalled = signal.SIGKILL

    assert paused.objection_after_responses() == ""


def test_signal_before_a_pause_keeps_its_check(tmp_path):
    paused = PausedMember(tmp_path, signalled=signal.SIGUSR1)

    assert "a still responds" in paused.objection_after_responses()
