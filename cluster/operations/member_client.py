"""The supervisor's requests to members: probes, leader transfer, membership changes.

All requests block, and run in threads.

The probe write revokes a lease that cannot exist. It passes through Raft and the disks of a
majority like any write, and is refused when applied. It changes neither keys nor revision, and is
also accepted while the NOSPACE alarm is on.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from conclave.cluster.model.errors import USER_NAME_EMPTY, ClusterError, Degraded, NotReady
from conclave.cluster.model.hints import AS_ROOT, Hint, again, command, either, then
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient, Unreachable
from conclave.node.client.token import NOT_ENABLED, REJECTED
from conclave.node.proto import rpc
from conclave.transport.grpc import Status
from conclave.transport.tls import ClientFiles

NO_LEASE = 0
"""The one ID that no lease can have."""
PROBE_TIMEOUT_S = 1.0
TAKEN = "Peer URLs already exists"
"""etcd's error for a second member at the same address."""


class Members:
    """The members of one cluster."""

    def __init__(
        self, tls: ClientFiles | None = None, token: str = "", login: tuple[str, str] | None = None
    ) -> None:
        """Create a client.

        Args:
            tls: for https:// endpoints.
            token: the supervisor's. conclave's nodes accept it whatever users exist.
            login: user and password for an etcd that others run, whose tokens expire.
        """
        self._tls = tls
        self._token = token
        self._login = login
        self._user: tuple[str, str] | None = None

    def as_user(self, login: tuple[str, str]) -> Members:
        """A client that logs in with this user and password, for as long as etcd accepts them."""
        members = Members(self._tls, self._token)
        members._user = login
        return members

    def check_login(
        self, endpoints: Sequence[str], login: tuple[str, str], timeout_s: float
    ) -> None:
        """Check a user and a password, if authentication is enabled.

        Raises:
            Degraded, ClusterError: as for `add_learner`.
        """
        try:
            with self._client(endpoints, timeout_s) as client:
                client.log_in(*login)
        except ClientError as error:
            if not str(error).endswith(NOT_ENABLED):
                raise _refusal(f"log in as {login[0]}", error, repeatable=True) from error

    def commit_write(self, endpoint: str, timeout_s: float = PROBE_TIMEOUT_S) -> None:
        """Commit a write through a member.

        With users, etcd 3.7 refuses it before it reaches the log. A linearizable read then takes
        its place: the leader confirms one only after it has committed an entry of its term, and
        etcd checks the user after that.

        Raises:
            ClusterError: the write was not committed, or its result is unknown.
        """
        try:
            with self._client([endpoint], timeout_s) as client:
                try:
                    client.lease_revoke(NO_LEASE)
                except CallFailed as error:
                    if not _needs_user(error):
                        raise
                    client.linearizable_header()
        except ClientError as error:
            committed = isinstance(error, CallFailed) and error.status == Status.NOT_FOUND
            if not (committed or _needs_user(error)):
                raise ClusterError(f"probe write through {endpoint}: {error}") from error

    def confirms_leader(self, endpoint: str, timeout_s: float) -> bool:
        """Whether a member serves a linearizable read, for which a majority confirms its leader.
        etcd checks the user and the permissions after that."""
        try:
            with self._client([endpoint], timeout_s) as client:
                client.linearizable_header()
        except ClientError as error:
            denied = isinstance(error, CallFailed) and error.status == Status.PERMISSION_DENIED
            return denied or _needs_user(error)
        return True

    def has_auth(self, endpoints: Sequence[str]) -> bool:
        """Whether authentication is enabled, by the first member that responds.

        Raises:
            Degraded, ClusterError: as for `add_learner`.
        """
        try:
            with self._client(endpoints, PROBE_TIMEOUT_S) as client:
                return client.has_auth()
        except ClientError as error:
            raise _refusal("read the status of authentication", error, repeatable=True) from error

    def cluster_version(self, endpoint: str) -> str:
        """etcd's cluster version, by one member; "" = its port does not tell."""
        from conclave.node.client.http import http_get  # only an upgrade needs it

        with suppress(ClientError, OSError, ValueError, LookupError, TypeError):
            _, page = http_get(endpoint, "/version", self._tls, PROBE_TIMEOUT_S, bytes_max=4096)
            return str(json.loads(page)["etcdcluster"])
        return ""

    def move_leader(self, endpoint: str, member_id: int, timeout_s: float) -> None:
        """Ask the leader at `endpoint` to transfer leadership.

        Raises:
            ClusterError: it refused or did not answer.
        """
        try:
            with self._client([endpoint], timeout_s) as client:
                client.move_leader(member_id)
        except ClientError as error:
            text = f"{endpoint} did not transfer leadership: {error}"
            raise ClusterError(text, hint=AS_ROOT if _needs_root(error) else "") from error

    def defragment(
        self,
        endpoint: str,
        timeout_s: float,
        time_left: Callable[[], float] | None = None,
        *,
        member_id: int = 0,
    ) -> None:
        """Let a member rewrite its database. `time_left` is as for `EtcdClient`. With `member_id`,
        the endpoint must lead to that member.

        Raises:
            ClusterError: it refused or did not answer.
        """
        try:
            with self._client([endpoint], timeout_s) as client:
                if member_id:
                    _status_of(client, endpoint, member_id)
                client.time_left = time_left
                client.defragment()
        except ClientError as error:
            raise _refusal("defragment it", error) from error

    def database_bytes(self, endpoint: str, timeout_s: float, member_id: int) -> tuple[int, int]:
        """The size of a member's database, and its size after a defragmentation.

        Raises:
            ClusterError: it refused or did not answer.
        """
        try:
            with self._client([endpoint], timeout_s) as client:
                status = _status_of(client, endpoint, member_id)
                return status.dbSize, status.dbSizeInUse
        except ClientError as error:
            raise _refusal("defragment it", error) from error

    def learners(
        self, endpoints: Sequence[str], timeout_s: float, *, local: bool = False
    ) -> dict[int, bool]:
        """The members by ID, and whether each is a learner: as the leader knows them, or with
        `local` as the first endpoint does.

        Raises:
            Degraded: the members could not answer.
            ClusterError: they refused.
        """
        try:
            with self._client(endpoints, timeout_s) as client:
                return {member.ID: member.isLearner for member in client.members(local=local)}
        except Unreachable as error:  # the client has already retried
            raise _refusal("list the members", error) from error
        except ClientError as error:
            raise _refusal("list the members", error, repeatable=True) from error

    def membership(
        self, endpoints: Sequence[str], peer_url: str, timeout_s: float
    ) -> tuple[dict[int, bool], int]:
        """The result of `learners`, and the ID of an unstarted member at this address, or 0.

        Raises:
            Degraded, ClusterError: as for `add_learner`.
        """
        try:
            with self._client(endpoints, timeout_s) as client:
                found = client.members()
        except ClientError as error:
            raise _refusal("list the members", error, repeatable=True) from error
        return {member.ID: member.isLearner for member in found}, _unstarted(found, peer_url)

    def add_learner(self, endpoints: Sequence[str], peer_url: str, timeout_s: float) -> int:
        """Add a member without a vote; returns its ID.

        If an unstarted member already has this address, an earlier request without an answer added
        it. Then that member is used.

        Raises:
            Degraded: the members refuse it now, or did not answer.
            ClusterError: they refuse it.
        """
        try:
            with self._client(endpoints, timeout_s) as client:
                try:
                    return client.member_add(peer_url.split(","), learner=True)
                except CallFailed as error:
                    others = client.members() if error.text.endswith(TAKEN) else []
                    if earlier := _unstarted(others, peer_url):
                        return earlier
                    raise
        except ClientError as error:
            raise _refusal("add a member", error, repeatable=True) from error

    def promote(self, endpoints: Sequence[str], member_id: int, timeout_s: float) -> None:
        """Turn a learner into a voter; no effect on a voter.

        Raises:
            NotReady: the learner must catch up first.
            Degraded, ClusterError: as for `add_learner`.
        """
        try:
            with self._client(endpoints, timeout_s) as client:
                client.member_promote(member_id)
        except ClientError as error:
            if str(error).endswith("can only promote a learner member"):
                return
            raise _refusal(f"promote member {member_id:x}", error, repeatable=True) from error

    def remove(self, endpoints: Sequence[str], member_id: int, timeout_s: float) -> None:
        """Remove a member; no effect if it was removed already.

        Raises:
            Degraded, ClusterError: as for `add_learner`.
        """
        try:
            with self._client(endpoints, timeout_s) as client:
                client.member_remove(member_id)
        except ClientError as error:
            if str(error).endswith("member not found"):
                return
            raise _refusal(f"remove member {member_id:x}", error, repeatable=True) from error

    @contextmanager
    def _client(self, endpoints: Sequence[str], timeout_s: float) -> Iterator[EtcdClient]:
        with EtcdClient(
            endpoints, timeout_s=timeout_s, tls=self._tls, token=self._token, login=self._login
        ) as client:
            try:
                if self._user is not None:
                    client.log_in(*self._user)
            except CallFailed as error:
                if not error.text.endswith((NOT_ENABLED, REJECTED)):
                    raise
            yield client


def _unstarted(members: Sequence[rpc.Member], peer_url: str) -> int:
    first = peer_url.partition(",")[0]
    return next((each.ID for each in members if first in each.peerURLs and not each.name), 0)


def _needs_user(error: ClientError) -> bool:
    return isinstance(error, CallFailed) and error.text.endswith(USER_NAME_EMPTY)


def _needs_root(error: ClientError) -> bool:
    return _needs_user(error) or str(error).endswith("permission denied")


def _status_of(client: EtcdClient, endpoint: str, member_id: int) -> rpc.StatusResponse:
    status = client.status()
    if status.header.member_id != member_id:
        raise ClusterError(
            f"{endpoint} leads to several members", hint="connect with one endpoint for each member"
        )
    return status


def _refusal(what: str, error: ClientError, *, repeatable: bool = False) -> ClusterError:
    """Translate an error of etcd into the supervisor's error.

    `Degraded` tells the caller to try again. A request without an answer may have had its effect,
    so it becomes `Degraded` only if it is `repeatable`.
    """
    text = f"cannot {what}: {error}"
    if repeatable and isinstance(error, Unreachable):
        return Degraded(text, hint=command("status"))
    if isinstance(error, CallFailed):
        if "unhealthy cluster" in error.text or "not enough started" in error.text:
            return Degraded(text, hint=command("start", "down"))
        if repeatable and error.status in (Status.DEADLINE_EXCEEDED, Status.UNAVAILABLE):
            return Degraded(text, hint=command("status"))
        if "in sync with leader" in error.text:
            return NotReady(text, hint="try again when the learner has caught up")
        if error.text.endswith("not supported for learner"):
            # It was promoted a moment ago and does not know it yet.
            return Degraded(text, hint=command("status"))
        if _needs_root(error):
            return ClusterError(text, hint=AS_ROOT)  # a real etcd knows no supervisor
        if error.text.endswith(REJECTED):
            return ClusterError(text, hint="check the user and the password")
        if "no space left on device" in error.text:
            return ClusterError(text, hint=then("free space on its disk", again()))
        if "still needs the old data" in error.text:
            return ClusterError(text, hint=Hint(again(), " when that has ended"))
        if "too many learner" in error.text:
            return ClusterError(
                text, hint=either(command("promote", "learners"), command("remove", "learners"))
            )
    return ClusterError(text, hint=command("status"))
