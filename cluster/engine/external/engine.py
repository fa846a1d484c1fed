"""The engines for an external etcd. They differ in what the user has permitted:

    engine             permits                                       ends
    ConnectedEngine    observation, and perhaps maintenance          at `conclave down`
    TargetEngine       also the faults and writes of one drill       with the drill

A drill times its faults to the millisecond, so `cluster.engine.target` polls much more often.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Generic, TypeVar

import msgspec

from conclave.cluster.engine.comparer import Comparer
from conclave.cluster.engine.external.description import ExternalCluster, Secrets, described_in
from conclave.cluster.engine.external.history_file import HistoryFile
from conclave.cluster.engine.external.machine import Machine
from conclave.cluster.engine.external.monitor import BATCH_S, Monitor
from conclave.cluster.engine.external.tracker import Tracker
from conclave.cluster.engine.external.view import View
from conclave.cluster.engine.own import Engine, Fork
from conclave.cluster.faults.fault import InjectedFault
from conclave.cluster.model import external
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.external import new_password_hint
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.observe.login import TIMEOUT_S
from conclave.cluster.process import backup_credentials
from conclave.cluster.process.attendant import Outside, OutsideOrder
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.resources.node_config import NodeResources
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, Identity, save
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node

WITH_TOKEN: Final = frozenset(
    {"token", "kv.restore", "snapshot.save", "compact", "alarm.list", "alarm.disarm"}
    | {"backup", "defrag", "transfer", "restart", "replace", "diagnose"}
    | {"plan", "recover", "snapshot.restore", "kv.get"}
)
CHECK_EVERY_S: Final = 30.0
"""Between commands, the dashboard needs the token, and the health a rejected password."""
C = TypeVar("C", bound=ExternalCluster)


class ExternalEngine(Engine, Generic[C]):
    """What holds for every external etcd: the supervisor does not run its members."""

    leader_leaves_last = False

    def __init__(self, cluster: C, paths: ClusterPaths) -> None:
        self._cluster = cluster
        self._paths = paths
        self._secrets = Secrets.take()
        self.password = self._secrets.password
        self.guard_of: Callable[[str], str] = lambda _: ""
        """`Outside.may_start` of a member. The driver sets it."""

    def login(self) -> tuple[str, str] | None:
        """The user. A token is not enough: a restarted member forgets it."""
        return (self._cluster.user, self._secrets.password) if self._cluster.user else None

    def machine(self, name: str) -> Machine | None:
        """The commands of a member in the target file."""
        return self._secrets.machines.get(name)

    def process_of(self, name: str) -> Outside:
        """The commands that control the process of a member."""
        raise NotImplementedError

    def order_for(self, name: str, outside: Outside, suffix: str = "") -> OutsideOrder:
        """What an attendant needs to run commands for a member."""
        data, log = str(self._paths.data), str(self._paths.log(name))
        return OutsideOrder(name + suffix, outside, data, backup_credentials.inheritable(), log)

    def process_config(
        self,
        config: ClusterConfig,
        identity: Identity,
        paths: ClusterPaths,
        shared: dict[str, NodeResources],
        name: str,
        **_: object,
    ) -> OutsideOrder:
        return self.order_for(name, self.process_of(name))

    def check_supported(self, fault: InjectedFault) -> None:
        raise BadRequest("the target has no command for this fault")

    def check_power_loss(self) -> None:
        raise BadRequest("the target has no command for a power loss")

    def peer_url(self, name: str) -> str:
        """There are no new nodes."""
        raise Conflict(external.MEMBERS)

    def service_endpoint(self, node: Node) -> str:
        """The member itself. Only the proxy connects there."""
        return node.endpoint

    def on_forked(self, child: ForkedChild, node: Node, page_path: str) -> ForkedChild:
        """The child is an attendant."""
        return child


class ConnectedEngine(ExternalEngine[ExternalCluster]):
    """The engine of `conclave connect`."""

    def __init__(self, config: ClusterConfig, paths: ClusterPaths, *_: object) -> None:
        super().__init__(described_in(config), paths)
        self._config = config
        self._name = config.name
        self._history_file = HistoryFile(paths.data, self._cluster)
        self._monitor = Monitor(self._cluster, self._secrets.password, self._history_file.record)
        self._view = View(self._monitor, config.name)
        self._login_end_s = time.monotonic() + TIMEOUT_S

    @property
    def view(self) -> View:
        return self._view

    def tracker(self, supervisor: Supervisor) -> Tracker:
        return Tracker(self.view, supervisor, self._store_findings)

    def comparer(self, supervisor: Supervisor) -> Comparer:
        return self.view.comparer(supervisor)

    def draw(self, names: tuple[str, ...]) -> Identity:
        """No member is the supervisor's own. The description lists them."""
        return Identity(self._cluster.cluster_id, ())

    def login(self) -> tuple[str, str] | None:
        return None if self._monitor.login.is_needless else super().login()

    def token(self) -> str:
        """The token that the polls keep valid."""
        return self._monitor.login.token

    async def await_login(self, method: str) -> None:
        """Renew the token if needed. A new supervisor gets the time for its first login, because
        etcd takes a request without a token for one of the certificate's user.

        Raises:
            ClusterError: a scheduled backup would send a rejected password again.
        """
        login = self._monitor.login
        if method not in WITH_TOKEN:
            return
        while not login.is_settled and time.monotonic() < self._login_end_s:
            await asyncio.sleep(BATCH_S)
        await self._check_token()
        if method == "backup" and login.rejection:
            raise ClusterError(
                f"cannot log in as {login.user}: {login.rejection}",
                hint=new_password_hint(self._name),
            )

    async def _check_token(self) -> None:
        """A login needs a voter that has a quorum."""
        healthy = (each for each, verdict in self.view.seen.values() if not verdict.reason)
        own = (each for each in healthy if each.id not in self._monitor.evidence.estranged)
        voters = [each.endpoint for each in own if each.responds and not each.learner]
        await self._monitor.login.check(voters)

    def order_for(self, name: str, outside: Outside, suffix: str = "") -> OutsideOrder:
        order = super().order_for(name, outside, suffix)
        return msgspec.structs.replace(order, password=self._secrets.password)

    def process_of(self, name: str) -> Outside:
        """Raises `BadRequest` if the target file has no working commands for a restart."""
        machine = self.machine(name)
        if reason := machine.restart_refusal if machine else self._absence():
            text = f"cannot restart {name}: {reason}"
            if machine:
                text += ", as of the last connect"
            raise BadRequest(text, hint=self.check_hint)
        assert machine is not None
        return msgspec.structs.replace(machine.process(), may_start=self.guard_of(name))

    def can_repair(self, name: str) -> str:
        """Why `start` and `replace` cannot act on a member; "" = they can."""
        machine = self.machine(name)
        return machine.lack() if machine else self._absence()

    def check_repairable(self, name: str) -> None:
        """Raise `BadRequest` if `can_repair` returns a reason."""
        if reason := self.can_repair(name):
            raise BadRequest(f"cannot act on {name}: {reason}", hint=self.check_hint)

    def peer_url(self, name: str) -> str:
        """That of the member that it replaces. Raises like `check_repairable`."""
        self.check_repairable(name)
        return self.view.description().peer_urls[name]

    @property
    def cluster_id(self) -> int:
        return self._monitor.evidence.cluster_id

    @property
    def check_hint(self) -> Hint:
        """The hint for commands of the target file that are missing or fail."""
        if self._cluster.target_file:
            return then("check the file and the member", command("connect", self._name))
        return command("connect", self._name, target="FILE", allow_maintenance=True)

    def machine(self, name: str) -> Machine | None:
        return super().machine(name) if name in self._cluster.peer_urls else None

    def _absence(self) -> str:
        if file := self._cluster.target_file:
            return f"it had no commands in {file} at the last connect"
        return "that requires a target file"

    async def work(self, fork: Fork, faults_path: str) -> None:
        """Keep the token valid. A `Tracker` polls the members."""
        while self._cluster.user:
            await asyncio.sleep(CHECK_EVERY_S)
            await self._check_token()

    def adopt(self, identity: Identity) -> None:
        """Expect the members with the IDs of their new stores. Raises `OSError` if it cannot store
        them, and then changes nothing."""
        old, ids = self.view.description(), dict(identity.members)
        members = (msgspec.structs.replace(e, id=ids[e.name], learner=False) for e in old.members)
        new = msgspec.structs.replace(old, cluster_id=identity.cluster_id, members=tuple(members))
        new = msgspec.structs.replace(new, history=old.history + 1)
        save(self._paths.config, new.within(self._config), Identity(new.cluster_id, ()))
        self._cluster, self._history_file = new, HistoryFile(self._paths.data, new)
        self._monitor.begin(new)

    def _store_findings(self) -> None:
        self._store_history(is_last=False)
        self._store_members()

    def _store_history(self, *, is_last: bool) -> None:
        if self._paths.config.exists():
            with suppress(OSError):  # the next update tries again
                self._history_file.save(self._monitor.history.record, is_last=is_last)

    def _store_members(self) -> None:
        """Store the members, so that the next supervisor does not need the user's endpoints.
        While none responds, the stored ones say best where the cluster may return."""
        now = self.view.description()
        if now != self._cluster and self._monitor.responding() and self._paths.config.exists():
            with suppress(OSError):  # the next update tries again
                save(self._paths.config, now.within(self._config), self.draw(()))
                self._cluster = now

    def close(self) -> None:
        """Nothing was acquired in the cluster."""
        self._store_history(is_last=True)
