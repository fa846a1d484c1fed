"""Gathers the readings by which `agreement` compares the members of a cluster.

    all members at once:    status ─► member list ─► status ─► member list ─► status
    one after another:      hash

A member applies no write while it computes its hash, so only one does that at a time. A conflict
counts only if a second round finds it too.

Source: etcd server/storage/mvcc/hash.go and kvstore.go (hashByRev).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from typing import Final, NamedTuple, TypeVar

from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.observe.agreement import NO_MAJORITY, Comparison, Hash, Reading, decide
from conclave.cluster.observe.errors import NeedsUser, Refused, describe
from conclave.cluster.observe.login import Login, Session
from conclave.cluster.observe.observation import MemberList, Observation
from conclave.cluster.observe.reader import Reader
from conclave.cluster.observe.tls import Tls
from conclave.node.proto import rpc

TIMEOUT_S: Final = 2.0
HASH_TIMEOUT_S: Final = 60.0
CONFIRMATION_S: Final = 0.3
"""The pause before the second round."""
LAG_PAUSES_S: Final = (0.01, 0.05, 0.2, 0.5, 1.0)
"""The waits for a member to reach the revision of the first hash."""
T = TypeVar("T")


class Candidate(NamedTuple):
    """A member of the cluster."""

    name: str
    id: int
    endpoint: str
    """"" = it is not asked. It still counts for the size of a quorum."""
    is_voter: bool = True


async def compare(
    candidates: Sequence[Candidate], tls: Tls | None, login: Login, *, hashes: bool = True
) -> Comparison:
    """Compare all members of a cluster. A member that fails is left out."""
    if len(candidates) == 1:  # it is its own majority, so a scan would show nothing
        only, found = frozenset({candidates[0].name}), await _round(candidates, tls, login, False)
        return Comparison(consistent=only, verified=only, alarmed=found.alarmed)
    first = await _round(candidates, tls, login, hashes)
    if not (first.differing or first.disputed):
        return first
    await asyncio.sleep(CONFIRMATION_S)
    second = await _round(candidates, tls, login, hashes)
    suspects = first.differing.keys() | first.disputed
    disputed = second.disputed if second.disputed & suspects else frozenset()
    return replace(
        second,
        differing={name: each for name, each in second.differing.items() if name in suspects},
        disputed=disputed,
        dispute=second.dispute if disputed else "",
    )


class _Member:
    """The responses of one member in one round."""

    def __init__(self, candidate: Candidate, tls: Tls | None, login: Login) -> None:
        self.candidate = candidate
        self._session = Session(login, self._token_issuers)
        # A member of another cluster keeps its own token. A login would replace the shared one.
        self._session.token = login.proven.get(candidate.endpoint, login.token)
        self._reader = Reader(candidate.endpoint, tls, self._session)
        self.statuses: list[Observation] = []
        self._lists: list[MemberList | None] = []
        """One for each linearizable read that has succeeded; None = the list needs a user."""
        self.hash: Hash | None = None
        self.scan_s = 0.0
        self.error = ""
        """That of the last request that has failed."""
        self._is_silent = False
        """A status has failed, so it gets no further request."""

    def close(self) -> None:
        self._session.close()
        self._reader.close()

    def _token_issuers(self) -> list[str]:
        """An endpoint gets the password only after it has responded as the member."""
        is_known = any(each.member_id == self.candidate.id for each in self.statuses)
        return [self.candidate.endpoint] if is_known and self.candidate.is_voter else []

    def reading(self) -> Reading:
        leaders = {each.leader for each in self.statuses}
        lists = {frozenset(e.id for e in each.members) if each else None for each in self._lists}
        is_confirmed = len(self._lists) == 2
        return Reading(
            statuses=tuple(self.statuses),
            leader=leaders.pop() if is_confirmed and len(leaders) == 1 else 0,
            members=lists.pop() if is_confirmed and len(lists) == 1 else None,
            hash=self.hash,
        )

    @property
    def is_steady(self) -> bool:
        """Whether one member has sent all responses. A load balancer may choose several."""
        return len({each.member_id for each in [*self.statuses, *self._lists] if each}) == 1

    async def read_status(self) -> None:
        if self._is_silent:
            return
        is_learner = not self.candidate.is_voter
        try:
            self.statuses.append(
                await self._ask(lambda: self._reader.observe(is_learner=is_learner))
            )
        except OSError as error:
            self._is_silent, self.error = True, describe(error)

    async def read_list(self) -> None:
        has_failed = len(self._lists) + 1 < len(self.statuses)
        if self._is_silent or has_failed or not self.candidate.is_voter:
            return
        try:
            if self.statuses[-1].leader:
                self._lists.append(await self._ask(self._reader.read_members))
        except OSError as error:
            self.error = describe(error)

    async def read_hash(self, like: Hash | None) -> None:
        """Read the hash at the revision of another one, or else at the present revision.

        For the revision of a compaction, etcd has a stored hash with the previous compaction
        revision, unless it has restarted. It has none for "the present revision".
        """
        revision = like.revision if like and like.revision > like.compacted else 0
        self.hash = None
        for pause_s in () if self._is_silent else LAG_PAUSES_S:
            began_s = time.monotonic()
            try:
                found = await self._ask(lambda: self._reader.hash(revision), HASH_TIMEOUT_S)
            except OSError as error:
                self.error = "that needs a user with the role root"
                if not isinstance(error, NeedsUser):
                    self.error = describe(error)
                if not (isinstance(error, Refused) and str(error).endswith("future revision")):
                    return
                await asyncio.sleep(pause_s)
                continue
            finally:
                self.scan_s = max(self.scan_s, time.monotonic() - began_s)
            if found.header.member_id == self.statuses[-1].member_id:
                # etcd 3.5 has no `hash_revision`.
                hashed = revision or found.hash_revision or found.header.revision
                self.hash = Hash(hashed, max(0, found.compact_revision), found.hash)
            return

    async def ignore_remains(self) -> None:
        """Without any key, the hash also covers what a running compaction has yet to delete."""
        assert self.hash is not None
        request = rpc.RangeRequest(
            key=b"\0", range_end=b"\0", revision=self.hash.revision, count_only=True
        )
        request.serializable = True
        try:
            if not (await self._ask(lambda: self._reader.range(request), HASH_TIMEOUT_S)).count:
                self.hash = self.hash._replace(value=0)
        except OSError as error:
            if isinstance(error, Refused) and str(error).endswith("has been compacted"):
                self.hash = None

    async def _ask(self, request: Callable[[], Awaitable[T]], timeout_s: float = TIMEOUT_S) -> T:
        """Send a request, and once more if its token was refused and has been replaced."""
        await self._connect()
        try:
            async with asyncio.timeout(timeout_s):
                return await request()
        except NeedsUser:
            await self._session.renewed()
            if not self._reader.has_new_token:
                raise
        await self._connect()
        async with asyncio.timeout(timeout_s):
            return await request()

    async def _connect(self) -> None:
        if not self._reader.is_open or self._reader.has_new_token:
            async with asyncio.timeout(TIMEOUT_S):
                await self._reader.connect()


async def _round(
    candidates: Sequence[Candidate], tls: Tls | None, login: Login, hashes: bool
) -> Comparison:
    voters = [each.name for each in candidates if each.is_voter]
    with ExitStack() as stack:
        asked = [
            stack.enter_context(closing(_Member(each, tls, login)))
            for each in candidates
            if each.endpoint
        ]
        for step in (*(_Member.read_status, _Member.read_list) * 2, _Member.read_status):
            await asyncio.gather(*map(step, asked))
        members = _identified(asked)

        def decided() -> Comparison:
            return decide({each.candidate.name: each.reading() for each in members}, voters)

        found = decided()
        rest = [
            e for e in members if e.candidate.is_voter and e.candidate.name not in found.differing
        ]
        if hashes and len(rest) >= quorum_of(len(voters)):
            await _read_hashes(rest)
            found = replace(decided(), scan_s=max(each.scan_s for each in rest))
    if found.verified:
        return found
    if len(rest) < quorum_of(len(voters)):
        return replace(found, obstacle=NO_MAJORITY)
    errors = (each.error for each in rest if each.error and not each.hash)
    unasked = "no majority had a hash at one revision" if hashes else "no hashes were requested"
    return replace(found, obstacle=next(errors, unasked))


def _identified(asked: Iterable[_Member]) -> list[_Member]:
    """Leave out an endpoint that leads to another member of the same cluster."""
    steady = [each for each in asked if each.is_steady]
    right = [each for each in steady if each.statuses[-1].member_id == each.candidate.id]
    own = {0, *(each.statuses[-1].cluster_id for each in right)}
    return [e for e in steady if e in right or (right and e.statuses[-1].cluster_id not in own)]


async def _read_hashes(members: Sequence[_Member]) -> None:
    """The first member chooses the revision, so it should be one that has a quorum. A compaction
    between two members needs a second attempt."""
    for _ in range(2):
        first: Hash | None = None
        for member in sorted(members, key=lambda each: not each.reading().leader):
            await member.read_hash(first)
            first = first or member.hash
        hashes = {each.hash for each in members if each.hash}
        was_compacted = any(not e.hash and e.error.endswith("has been compacted") for e in members)
        if len({each[:2] for each in hashes}) <= 1 and not was_compacted:
            break
    if len(hashes) > 1:
        compacted = [each for each in members if each.hash and each.hash.compacted]
        await asyncio.gather(*(each.ignore_remains() for each in compacted))
