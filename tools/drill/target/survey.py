"""Reads the state of a target (an etcd that others run): its leader, missing members, and what
prevents a drill. Changes nothing."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, TypeVar

import msgspec
from msgspec.structs import replace

from conclave.cluster.client.permission import KEYS, LOCK_KEY
from conclave.cluster.engine.figures import QUOTA, alarms_of, gauge
from conclave.cluster.engine.target_access import TargetAccess, another_drill
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.client.http import http_get
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import rpc
from conclave.tools.drill.target.file import HINT, Target, Tls
from conclave.tools.scenario.plan.file import text_of
from conclave.transport.tls import ClientFiles

LOSSY: Final = frozenset({"3.5.0", "3.5.1", "3.5.2"})
"""Source: etcd's postmortem "v3.5 data inconsistency"."""
DEFRAG_UNSAFE: Final = frozenset({"3.5.3", "3.5.4", "3.5.5"})
"""Source: etcd's changelog of 3.5.6."""
ANSWER_S: Final = 5.0
"""Time limit of each request."""
KEYS_MAX: Final = 10_000
METRICS_BYTES_MAX: Final = 16 << 20
KEYS_SHOWN: Final = 3
T = TypeVar("T")


class LiveMember(msgspec.Struct, frozen=True, kw_only=True):
    """A member, as its own endpoint describes it."""

    name: str
    """Its name in the target file."""
    endpoint: str
    id: int = 0
    """0 = it did not answer."""
    cluster: int = 0
    """The ID of its cluster."""
    leads: bool = False
    learner: bool = False
    version: str = ""
    database_bytes: int = 0
    quota_bytes: int = 0
    """0 = it does not say."""
    revision: int = 0
    listed: Mapping[int, str] = {}
    """All members that it knows: ID → name."""
    keys: tuple[bytes, ...] | None = None
    """The first keys below `drill/`; None = not read, as from a learner."""
    lock: str = ""
    """The drill that runs there; "" = none."""
    alarms: tuple[str, ...] = ()
    error: str = ""
    """Why it did not answer."""

    @property
    def role(self) -> str:
        """leader, follower or learner; "" = it does not serve."""
        if self.error:
            return ""
        return "leader" if self.leads else "learner" if self.learner else "follower"


def survey(target: Target) -> list[LiveMember]:
    """Ask all members at the same time."""
    login = login_of(target)
    return at_once(target.members, lambda name: _look(target, name, login))


def troubles(members: list[LiveMember]) -> Iterator[str]:
    """Yield what is wrong with the cluster, or with its target file. Pure."""
    for member in members:
        if member.error:
            yield f"{member.name} is unavailable at {member.endpoint}: {member.error}"
    answered = [member for member in members if not member.error]
    if not answered:
        return
    first = answered[0]
    ids: dict[int, str] = {}
    for member in answered:
        if member.cluster != first.cluster:
            yield f"{member.name} and {first.name} belong to different clusters"
        if member.id in ids:
            yield f"{member.name} and {ids[member.id]} are the same member"
        ids[member.id] = member.name
    if len(answered) == len(members):
        listed = max((member.listed for member in answered), key=len)  # a learner lists none
        for number in listed.keys() - ids.keys():
            name = listed[number] or f"{number:x}"
            yield f"cluster member {name!r} is missing from the target file"
    if not any(member.leads for member in answered):
        yield "the cluster has no leader"
    if lock := max(member.lock for member in answered):
        yield another_drill(lock)
    for alarm in sorted({alarm for member in answered for alarm in member.alarms}):
        yield f"active alarm: {alarm}"


def warnings(members: list[LiveMember]) -> Iterator[str]:
    """Yield what the user should know before a drill, although it can begin. Pure."""
    keys = sorted({key for member in members for key in member.keys or ()} - {LOCK_KEY})
    if foreign := [key.decode(errors="replace") for key in keys if not key.startswith(KEYS)]:
        more = " …" if len(foreign) > KEYS_SHOWN else ""
        yield (
            "other clients' keys under drill/ are not touched: "
            f"{' '.join(foreign[:KEYS_SHOWN])}{more}"
        )
    for folder in sorted({folder_of(key) for key in keys if key.startswith(KEYS)})[:KEYS_SHOWN]:
        yield f"found keys from another run; if it has finished, run etcdctl del --prefix {folder}"
    for member in members:
        if not member.error and not member.quota_bytes:
            yield f"{member.name} does not report its quota; assuming etcd's default of 2 GiB"
    names = [member.name for member in members]
    for risk in risks(members, {"kill": names, "defrag": names}):
        yield f"{risk}; such a drill needs --allow-data-loss"


def risks(members: Sequence[LiveMember], faults: Mapping[str, Collection[str]]) -> Iterator[str]:
    """Yield how faults may damage the data of members with an old release. Pure.

    Args:
        faults: the members that each command may hit.
    """
    for member in (each for each in members if each.name in faults.get("kill", ())):
        runs = f"{member.name} runs etcd {member.version}"
        if member.version in LOSSY:
            yield f"{runs}, which can lose data when it is killed under load"
        elif member.version in DEFRAG_UNSAFE and member.name in faults.get("defrag", ()):
            yield f"{runs}, which can apply writes twice if it is killed during defrag"


def folder_of(key: bytes) -> str:
    """Return the prefix that a key of conclave shares with the others of its run, for a shell."""
    found = re.match(rb"load/[0-9a-f]+/|own/", key.removeprefix(KEYS))
    return (KEYS + (found[0] if found else b"")).decode()


def access_to(target: Target, members: Sequence[LiveMember]) -> TargetAccess:
    """Return a client for requests to the cluster as a whole."""
    voters = [member.endpoint for member in members if not member.learner]
    return TargetAccess(voters, client_files(target), login_of(target))


def client_files(target: Target) -> ClientFiles | None:
    """Return the certificate files for a target; None = no TLS."""
    if not any(member.endpoint.startswith("https://") for member in target.members.values()):
        return None
    tls = target.tls or Tls()
    return ClientFiles(cacert=tls.cacert, cert=tls.cert, key=tls.key)


def login_of(target: Target) -> tuple[str, str] | None:
    """Return the user and the password; None = no user.

    Raises:
        BadDrill: the file with the password cannot be read.
    """
    if not target.user:
        return None
    if target.password:
        return str(target.user), str(target.password)
    return str(target.user), text_of(Path(target.password_file), HINT).strip()


def at_once(names: Mapping[str, object], act: Callable[[str], T]) -> list[T]:
    """Call a function for each member in a thread, and return the results in order."""
    with ThreadPoolExecutor(max(1, len(names))) as pool:
        return list(pool.map(act, names))


def _look(target: Target, name: str, login: tuple[str, str] | None) -> LiveMember:
    endpoint = str(target.members[name].endpoint)
    found = LiveMember(name=name, endpoint=endpoint)
    try:
        with EtcdClient([endpoint], timeout_s=ANSWER_S, tls=client_files(target)) as client:
            if login is not None:
                _log_in(target, client, login)
            found = _with_status(found, client.status(), target)
            return found if found.learner else _with_contents(found, client)
    except ClientError as error:
        return replace(found, error=str(error))


def _log_in(target: Target, client: EtcdClient, login: tuple[str, str]) -> None:
    """Log in at one member. A learner issues no token, but accepts that of a voter."""
    try:
        client.log_in(*login)
    except ClientError as error:
        if not str(error).endswith("not supported for learner"):
            raise
        endpoints = [member.endpoint for member in target.members.values()]
        client.token = TargetAccess(endpoints, client_files(target), login).log_in()
        client.close()


def _with_status(member: LiveMember, status: rpc.StatusResponse, target: Target) -> LiveMember:
    own = status.header.member_id
    return replace(
        member,
        id=own,
        cluster=status.header.cluster_id,
        leads=status.leader == own,
        learner=status.isLearner,
        version=status.version,
        database_bytes=status.dbSize,
        quota_bytes=max(0, status.dbSizeQuota) or _quota_bytes(target, member.endpoint),
        revision=status.header.revision,
        alarms=tuple(alarms_of(status)),
        error="" if status.leader else "it has no leader",
    )


def _with_contents(member: LiveMember, client: EtcdClient) -> LiveMember:
    """Add the member list, the drills' keys and their lock. These reads need the leader, so they
    also show that the member is not cut off."""
    key, range_end = prefix_range(b"drill/")
    keys = client.range(
        rpc.RangeRequest(key=key, range_end=range_end, keys_only=True, limit=KEYS_MAX)
    )
    locks = client.range(rpc.RangeRequest(key=LOCK_KEY)).kvs
    return replace(
        member,
        listed={each.ID: each.name for each in client.members()},
        keys=tuple(pair.key for pair in keys.kvs),
        lock=(locks[0].value.decode(errors="replace") or "unknown") if locks else "",
    )


def _quota_bytes(target: Target, endpoint: str) -> int:
    """Read the quota from the metrics, because the status has it only since etcd 3.6."""
    try:
        _, text = http_get(
            endpoint, "/metrics", client_files(target), ANSWER_S, bytes_max=METRICS_BYTES_MAX
        )
    except ClientError:
        return 0
    return max(0, int(gauge(text, QUOTA) or 0))
