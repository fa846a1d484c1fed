"""Chooses the stages of each call."""

from __future__ import annotations

from collections.abc import Iterator

from conclave.cluster.settings.reach import host_and_port
from conclave.cluster.traffic.call import Call, Stage, join
from conclave.cluster.traffic.chain.etcd_trap import EtcdHold
from conclave.cluster.traffic.chain.inject import Injector
from conclave.cluster.traffic.chain.kube_record import KubeRecording
from conclave.cluster.traffic.chain.kube_stale import Staleness
from conclave.cluster.traffic.chain.kube_trap import KubeHold
from conclave.cluster.traffic.chain.permit import Guard, KeepUser, Permit, borrows_user
from conclave.cluster.traffic.chain.record import recording
from conclave.cluster.traffic.chain.redirect import MEMBER_LIST, Redirect
from conclave.cluster.traffic.chain.traces import Traces
from conclave.cluster.traffic.chain.trap import Trapper
from conclave.cluster.traffic.kube_call import KubeCall
from conclave.cluster.traffic.plan import Plan
from conclave.cluster.traffic.writes.seen import SeenObjects
from conclave.cluster.traffic.writes.versions import Versions


class Chain:
    """What the stages of all calls share.

    Args:
        guard: None = the cluster is conclave's own. Nothing is injected into a target.
    """

    def __init__(
        self, traces: Traces, guard: Guard | None, trapper: Trapper, injector: Injector, scheme: str
    ) -> None:
        self.traces = traces
        self.guard = guard
        self.trapper = trapper
        self.plan = Plan()
        self.versions = Versions()
        self.seen = SeenObjects()
        self._staleness = Staleness(trapper)
        self._injector = injector
        self._scheme = scheme

    def begin(self, call: Call, service: Stage, member: Stage) -> None:
        """Put the stages between the two ends of a call."""
        if isinstance(call, KubeCall):
            join([service, *self._kube_stages(call), member])
        else:
            join([service, *self._etcd_stages(call), member])

    def _kube_stages(self, call: KubeCall) -> Iterator[Stage]:
        yield KubeRecording(call, self.traces)
        yield KubeHold(call, self.trapper)
        yield from self._staleness.stages_for(call)

    def _etcd_stages(self, call: Call) -> Iterator[Stage]:
        if call.origin.tap.trace_path:
            yield recording(call, self.traces)
        if self.guard is not None:
            yield Permit(call, self.guard)
        elif borrows_user(call):
            yield KeepUser(call)
        else:
            if self.trapper.concerns(call.origin.tap.name):
                yield EtcdHold(call, self.trapper)
            if stage := self._injector.stage_for(call):
                yield stage
        if call.method.name == MEMBER_LIST:
            yield Redirect(self._urls(call), hide_others=self.guard is not None)

    def _urls(self, call: Call) -> dict[int, str]:
        """The URLs of the service's tap, by member ID."""
        return {
            member.id: f"{self._scheme}://{host_and_port(tap.host, tap.ports[member.name])}"
            for tap in self.plan.taps
            for member in self.plan.members
            if tap.name == call.origin.tap.name and member.name in tap.ports and not member.plane
        }
