"""Reads the state of a target (an etcd that others run): its leader, missing members, and what
prevents a drill. Changes nothing."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Collection, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, TypeVar

import msgspec
from msgspec.structs import replace

from conclave.cluster.client.permission import KEYS, LOCK_KEY
from conclave.cluster.engine.target_access import TargetAccess, another_drill
from conclave.cluster.model.external import ETCDCTL
from conclave.cluster.observe.errors import describe
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.observation import Observation
from conclave.cluster.observe.reader import Reader
from conclave.cluster.observe.tls import Tls as Contexts
from conclave.node.client.etcd_client import ClientError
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
    members = [
        LiveMember(name=n, endpoint=str(each.endpoint)) for n, each in target.members.items()
    ]
    user, password = login_of(target) or ("", "")
    try:
        tls = Contexts(files) if (files := client_files(target)) else None
    except ClientError as error:
        return [replace(each, error=str(error)) for each in members]
    return asyncio.run(_survey(members, tls, Login(user, password, tls)))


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
        deletion = f"{ETCDCTL} del --prefix {folder}"
        yield f"found keys from another run; if it has finished, run {deletion}"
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


async def _survey(
    members: list[LiveMember], tls: Contexts | None, login: Login
) -> list[LiveMember]:
    if login.user:
        await login.renew([each.endpoint for each in members])
    return await asyncio.gather(*(_look(each, tls, login) for each in members))


async def _look(found: LiveMember, tls: Contexts | None, login: Login) -> LiveMember:
    with closing(Reader(found.endpoint, tls, Session(login))) as reader:
        try:
            await _in_time(reader.connect())
            if login.user and not login.token:  # the drill would fail at its own login
                return replace(found, error=login.rejection or login.failure)
            found = _with_status(found, await _in_time(reader.status()))
            if not found.quota_bytes:
                with suppress(OSError):
                    found = replace(found, quota_bytes=(await reader.metrics()).quota_bytes)
            return found if found.learner else await _with_contents(found, reader)
        except OSError as error:
            return replace(found, error=describe(error))


def _with_status(member: LiveMember, seen: Observation) -> LiveMember:
    return replace(
        member,
        id=seen.member_id,
        cluster=seen.cluster_id,
        leads=seen.leads,
        learner=seen.is_learner,
        version=seen.version,
        database_bytes=seen.database_bytes,
        quota_bytes=seen.quota_bytes,
        revision=seen.revision,
        alarms=tuple(seen.alarm_names),
        error="" if seen.leader else "it has no leader",
    )


async def _with_contents(member: LiveMember, reader: Reader) -> LiveMember:
    """Add the member list, the drills' keys and their lock. These reads need the leader, so they
    also show that the member is not cut off."""
    key, range_end = prefix_range(b"drill/")
    request = rpc.RangeRequest(key=key, range_end=range_end, keys_only=True, limit=KEYS_MAX)
    keys = await _in_time(reader.range(request))
    locks = (await _in_time(reader.range(rpc.RangeRequest(key=LOCK_KEY)))).kvs
    return replace(
        member,
        listed={each.id: each.name for each in (await _in_time(reader.members())).members},
        keys=tuple(pair.key for pair in keys.kvs),
        lock=(locks[0].value.decode(errors="replace") or "unknown") if locks else "",
    )


def _in_time(request: Awaitable[T]) -> Awaitable[T]:
    return asyncio.wait_for(request, ANSWER_S)
