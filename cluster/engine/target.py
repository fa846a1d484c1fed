"""The engine for a *target*: an external etcd with the permission for the faults of one drill.

Each member gets two helpers:
- An *attendant* runs the user's shell commands that kill, start and pause it.
- An *observer* polls etcd's API, and writes the status page and reports that the supervisor reads.

The user's programs get the endpoints of the proxy (`cluster.traffic`), which refuses writes without
permission.

The rest of the supervisor treats the members like its own nodes: states, selectors, events, drills.
It adds and removes no members, and leaves all of them running. It holds the lock that allows one
drill at a time (`target_access`), and does only what the user has agreed to
(`cluster.client.permission`).

A *danger* is a threat to the target itself, such as an alarm. A drill stops at a danger, and also
if it can no longer test what it has planned. The status has the reason as `target.objection`.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final

import msgspec

from conclave.cluster.client.permission import Permission
from conclave.cluster.engine.effect import Effect
from conclave.cluster.engine.external.description import ExternalCluster, ExternalMember
from conclave.cluster.engine.external.engine import ExternalEngine
from conclave.cluster.engine.guard import check_hit
from conclave.cluster.engine.member_network import MemberNetworks, isolated
from conclave.cluster.engine.observer import Observed, Observer
from conclave.cluster.engine.own import Fork
from conclave.cluster.engine.target_access import DrillLock, TargetAccess
from conclave.cluster.faults.fault import InjectedFault, PauseFault
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, StartFailed, Unsafe
from conclave.cluster.model.external import ETCDCTL, NOT_ON_TARGETS
from conclave.cluster.model.hints import command
from conclave.cluster.model.state import State
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.observation import Observation
from conclave.cluster.observe.tls import Tls
from conclave.cluster.process.attendant import Outside, OutsideOrder
from conclave.cluster.process.outside_child import OutsideChild
from conclave.cluster.process.shell import LOCAL
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.resources.ports import Reservation
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity
from conclave.cluster.supervisor.table import Node, Table
from conclave.node.client.etcd_client import ClientError
from conclave.node.faults.schema import CLIENTS, LinkFault
from conclave.transport.tls import ClientFiles

SILENCE_S: Final = 3.0
"""The observer reconnects to a member after this time without a response. A machine that has
lost its power or its network does not close the connection."""
RENEWAL_S: Final = 3.0
"""The time between two renewals of the drill lock. Its lease lasts ten times as long
(`target_access.LOCK_S`), so several renewals may fail during a fault."""
LOGIN_PAUSES_S: Final = (0.2, 0.2)
"""A drill times the return of a member, which has forgotten its token. So the pause stays short."""


class TargetMember(ExternalMember, frozen=True, kw_only=True):
    """A member, with the commands that inject its faults."""

    process: Outside
    network: Outside | None = None
    """The commands that cut (`pause`) and restore (`resume`) its network; None = there are none."""
    database_bytes_max: int
    """The drill ends when the database is larger. It is the size before the drill, plus half of the
    smallest room that a member had under its quota (`tools.drill.target.room`)."""


class TargetCluster(ExternalCluster, frozen=True, kw_only=True):
    """An external etcd, and what a drill may do to it."""

    members: tuple[TargetMember, ...] = ()
    permission: Permission


class ObservedMember:
    """The callbacks for the observer of one process of a member (`observer.Outsider`)."""

    def __init__(
        self,
        member: TargetMember,
        node: Node,
        attendant: OutsideChild,
        session: Session,
        effect: Effect,
    ) -> None:
        self._member = member
        self._node = node
        self._effect = effect
        self._has_start = False
        self._signal_before_pause = 0
        """`Node.signalled` at the last pause. The process may have survived an earlier signal."""
        self.session = session
        self.replaced = attendant.replaced
        self.danger: str | None = None
        """The danger that the last response shows."""
        self.version: str | None = None

    def started_at(self, process_start: float) -> None:
        """Take the first start time only. A later one may belong to the next process."""
        if not self._has_start:
            self._has_start = True
            self._effect.started_at(process_start)

    def ended(self) -> None:
        """Note the end of this process. After a kill or a stop, another process must respond."""
        if self._was_ended_by_fault():
            self._effect.ended()

    def _was_ended_by_fault(self) -> bool:
        node = self._node
        if node.exit is not None:
            return node.exit["expected"]
        # The supervisor has not recorded the exit yet, but knows whether it has ordered one.
        return bool(node.expected_exit or node.signalled)

    def paused(self) -> None:
        """Note that the command `pause` has returned."""
        self._signal_before_pause = self._node.signalled
        self._effect.paused()

    def _must_be_silent(self) -> bool:
        if self._node.state is not State.PAUSED:
            return False
        # The attendant resumes a member for a `kill`, but its state stays `paused` until it exits.
        return self._node.signalled == self._signal_before_pause

    def answered(self, seen: Observation) -> None:
        """Check a response for the effect of faults, and for a danger."""
        self.version = seen.version or None
        if not self._must_be_silent():  # so this response is not a failed pause
            self._effect.resumed()
        self._effect.answered(seen.commit, time.monotonic())
        self.danger = _danger_in(seen, self._member)


def _danger_in(seen: Observation, member: TargetMember) -> str | None:
    # Under an alarm, etcd refuses the writes of all its clients.
    if seen.alarm_names:
        return f"{member.name} reports the alarm {', '.join(seen.alarm_names)}"
    # The drill's writes must end well before they raise NOSPACE. See `database_bytes_max`.
    if seen.database_bytes > member.database_bytes_max:
        used = "half of the space that was left under its quota"
        return f"the database of {member.name} has used {used}"
    return None


class TargetEngine(ExternalEngine[TargetCluster]):
    """The engine of one target."""

    def __init__(
        self,
        config: ClusterConfig,
        paths: ClusterPaths,
        _: Reservation,
        tls: ClientFiles | None,
    ) -> None:
        """Read the members from the configuration, and take the target's drill lock.

        Raises:
            StartFailed: the target refuses the user.
            Unsafe: another drill runs there.
        """
        super().__init__(msgspec.json.decode(config.target, type=TargetCluster), paths)
        self._members = {member.name: member for member in self._cluster.members}
        self._tls = None if tls is None else Tls(tls)
        self._networks = MemberNetworks(self._network)
        self._served = asyncio.Event()
        self._served.set()  # an external etcd serves its clients all the time
        self._observing: set[asyncio.Task[None]] = set()
        self._observed: dict[str, ObservedMember] = {}
        self._effects = {name: Effect(name) for name in self._members}
        self._has_unsupported_cut = False
        """Whether a fault cuts a link that no command of the target cuts."""
        self.permission = self._cluster.permission
        self._first_refusal: str | None = None
        """The first request of a program that the permission did not allow."""
        self._voters = [member.endpoint for member in self._cluster.members if not member.learner]
        self._access = TargetAccess(self._voters, self._cluster.tls, self.login())
        self._login = Login(self._cluster.user, self._secrets.password, self._tls, self.token())
        self._lock = DrillLock(self._access, self._cluster.permission, config.name)
        self._lock.take()

    def draw(self, names: tuple[str, ...]) -> Identity:
        """The IDs of the live cluster."""
        rows = tuple((member.name, member.id) for member in self._cluster.members)
        return Identity(self._cluster.cluster_id, rows)

    def process_of(self, name: str) -> Outside:
        """The guard comes from the driver's inspection. An engine exists before its driver and may
        not import it, so `drivers.machines.inspector.Inspectors` sets `guard_of`."""
        return msgspec.structs.replace(self._members[name].process, may_start=self.guard_of(name))

    def _network(self, name: str) -> OutsideOrder | None:
        """The order for the attendant of a member's network; None = it has no such commands.

        Raises:
            Unsafe: the member may not be cut off.
        """
        # A partition may cut off a member that it does not name, so each one is checked here.
        self._cluster.permission.check_fault("partition", [name])
        network = self._members[name].network
        if network is None:
            return None
        return self.order_for(name, network, "-network")

    def token(self) -> str:
        """A new token of the etcd user, if the target file names one."""
        try:
            return self._access.log_in()
        except ClientError as error:
            text = f"failed to authenticate as etcd user {self._cluster.user!r}: {error}"
            raise StartFailed(text, hint=f"{ETCDCTL} --user NAME auth status") from error

    def client_url(self, name: str) -> str:
        """The member's own address."""
        return self._members[name].endpoint

    def check_hit(self, nodes: Table, hit: Collection[str]) -> None:
        """Refuse a fault if the drill has to stop, or as `guard.check_hit` does."""
        if reason := self._reason_to_stop():
            hint = command("target.check", "FILE")
            raise Unsafe(f"refusing to inject a fault: {reason}", hint=hint)
        quorum_loss = self._cluster.permission.quorum_loss
        check_hit(nodes, hit, self._networks.cut, time.monotonic_ns(), quorum_loss=quorum_loss)

    def on_hit(self, node: Node) -> None:
        """From now on, a paused member has to be silent."""
        if node.state is State.PAUSED:
            self._observed[node.name].paused()

    def for_programs(self, status: StatusDocument) -> StatusDocument:
        """Add the members' releases, and the limits of the drill."""
        versions = {each.version for each in self._observed.values() if each.version}
        if versions:
            status["etcd_version"] = ", ".join(sorted(versions))
        for node in status["nodes"]:
            if observed := self._observed.get(node["name"]):
                node["version"] = observed.version
        status["target"] = {
            "permission": msgspec.structs.asdict(self._cluster.permission),
            "objection": self._reason_to_stop() or "",
            "members": {name: member.endpoint for name, member in self._members.items()},
            "tls": status["tls"],
        }
        return status

    def on_refusal(self, reason: str) -> None:
        """The drill has to stop. Later refusals may only follow from the first."""
        if not self._first_refusal:
            self._first_refusal = reason

    def _reason_to_stop(self) -> str | None:
        """Why the drill has to stop now, the most serious reason first; None = it may go on."""
        # Other clients depend on the target.
        if danger := self.danger():
            return danger
        # After a fault without effect, the drill would pass without having tested anything.
        for effect in self._effects.values():
            if effect.missing:
                return effect.missing
        # After a refused request, the program no longer behaves as it does in production.
        if self._first_refusal:
            return f"a request from your program was refused: {self._first_refusal}"
        return None

    def danger(self) -> str:
        """Another drill, an alarm, or a database that grows towards its quota; "" = none."""
        # Each of two drills would count on the members that the other one takes down.
        if self._lock.rival:
            return f"another drill has taken over the target ({self._lock.rival})"
        # Each member's last response counts, also while it is down: a fault ends no alarm.
        for member in self._observed.values():
            if member.danger:
                return member.danger
        return ""

    def check_supported(self, fault: InjectedFault) -> None:
        """Accept the faults for which a target file has commands, and refuse all others."""
        if isinstance(fault, PauseFault):
            return
        # The network commands cut a member off from its peers.
        if isinstance(fault, LinkFault) and CLIENTS not in (fault.sender, fault.to):
            return
        super().check_supported(fault)

    def publish(self, faults: Iterable[InjectedFault]) -> None:
        """Cut the members off that reach no other, and restore the others."""
        links = {(fault.sender, fault.to) for fault in faults if isinstance(fault, LinkFault)}
        ids = {name: member.id for name, member in self._members.items()}
        cut = isolated(ids, links)
        # The commands cut all links of a member or none. `settled` reports any other link.
        cut_ids = {ids[name] for name in cut}
        self._has_unsupported_cut = any(
            sender not in cut_ids and receiver not in cut_ids for sender, receiver in links
        )
        for name in self._members:
            if name not in cut:
                self._effects[name].restored()
        self._networks.change(cut)

    async def settled(self) -> None:
        """Wait until the networks are cut and restored.

        Raises:
            BadRequest: a fault cuts a link without isolating a member at its end.
        """
        # The wait covers only the cuts that are ordered by now. A later one may not be in force
        # yet, and its own command notes it.
        ordered = self._networks.cut
        await self._networks.settled()
        for name in ordered:
            if name in self._networks.cut:  # else it was healed meanwhile, and may commit again
                self._effects[name].cut(time.monotonic())
        if self._has_unsupported_cut:
            raise BadRequest(NOT_ON_TARGETS["link"])

    def on_forked(self, child: ForkedChild, node: Node, page_path: str) -> ForkedChild:
        """The child is the attendant. Note what is known about the member."""
        member = self._members[node.name]
        node.learner = member.learner
        # The member's service manager may take this long, so the supervisor's start timeout grows.
        node.start_wait_ms = 1e3 * member.process.start_timeout_s
        return child

    def on_spawned(self, node: Node, page_path: str) -> None:
        """Observe a member, which writes neither reports nor a status page."""
        attendant = node.attendant
        if attendant is None:
            return
        member = self._members[node.name]
        if member.process.shell != LOCAL:
            node.program = None  # the process ID is that of another machine
        # A learner refuses logins, so its token comes from a voter.
        issuers = self._voters if member.learner else [member.endpoint]
        session = Session(self._login, lambda: issuers, LOGIN_PAUSES_S)
        outsider = ObservedMember(member, node, attendant, session, self._effects[node.name])
        self._observed[node.name] = outsider
        observed = Observed(
            pid=attendant.pid,
            incarnation=node.starts,
            endpoint=node.endpoint,
            page_path=page_path,
            leaving=lambda: node.state is State.STOPPING,
            clients_served=self._served,
            silence_s=SILENCE_S,
            outsider=outsider,
        )
        observer = Observer(observed, attendant.tell, self._tls)
        task = asyncio.create_task(_accompany(attendant, outsider, observer))
        self._observing.add(task)
        task.add_done_callback(self._observing.discard)

    async def work(self, fork: Fork, faults_path: str) -> None:
        """Renew the drill lock until cancelled. Then restore the networks of all members."""
        self._networks.fork = fork
        try:
            while True:
                await asyncio.sleep(RENEWAL_S)
                await asyncio.to_thread(self._lock.renew)
        finally:
            await self._networks.leave()

    def close(self) -> None:
        """Release the drill lock. All faults are undone by now."""
        self._lock.release()


async def _accompany(attendant: OutsideChild, member: ObservedMember, observer: Observer) -> None:
    """Observe a member until its process has ended, or is left alone."""
    observing = asyncio.create_task(observer.run())
    try:
        await attendant.ended()
        member.ended()
    finally:
        member.session.close()
        observing.cancel()
        with suppress(asyncio.CancelledError):
            await observing
