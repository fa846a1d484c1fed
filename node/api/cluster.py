"""etcdserverpb.Cluster: lists and changes the members.

A change is answered when this member has applied it. Headers carry no revision, because members are
not part of the keyspace. IDs of new members are random. etcd derives them from URLs and time, which
gives the same ID twice within a second.

Source: etcd server/etcdserver/api/v3rpc/member.go.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from itertools import islice
from urllib.parse import urlsplit

from google.protobuf.message import Message

from conclave.node.api.call import Call
from conclave.node.api.errors import MEMBER_BAD_URLS, error_of
from conclave.node.api.member import Member, Outcome
from conclave.node.api.request_checks import RequestChecks
from conclave.node.machine.decoding import decode
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import MemberNotFound, Refusal
from conclave.node.machine.steps import Steps
from conclave.node.proto import rpc

URLS_MAX = 128
URL_CHARS_MAX = 1_024
"""Limits of one member's URLs, which every member list and status report copies."""


class Cluster:
    """Handlers for all methods of the service."""

    def __init__(self, member: Member, rng: random.Random, checks: RequestChecks) -> None:
        """`rng` generates the IDs of new members."""
        self._member = member
        self._rng = rng
        self._checks = checks

    def member_list(self, call: Call, message: bytes) -> None:
        """List the members. `linearizable` requests an up-to-date list."""
        if not rpc.MemberListRequest.FromString(message).linearizable:
            self._send_members(call)
            return

        def on_read_index(read_error: Refusal | None) -> None:
            if read_error is None:
                self._send_members(call)
            else:
                call.refuse(read_error)

        self._member.read(on_read_index)

    def member_add(self, call: Call, message: bytes) -> None:
        """Add a voter or learner to the configuration. Its process is started separately."""
        self._checks.start(call, len(message), self._add(call, message))

    def _add(self, call: Call, message: bytes) -> Steps[None]:
        request = yield from decode(rpc.MemberAddRequest, message)
        if not are_valid_urls(request.peerURLs):
            call.fail(MEMBER_BAD_URLS)
            return
        added = rpc.Member(
            ID=self._rng.getrandbits(64) or 1,
            peerURLs=sorted(request.peerURLs),
            isLearner=request.isLearner,
        )
        answer = self._responder_for(
            call, lambda: rpc.MemberAddResponse(member=added, members=self._members())
        )
        self._member.change_members(RequestKind.MEMBER_ADD, added, answer)

    def member_remove(self, call: Call, message: bytes) -> None:
        """Remove a member permanently."""
        removed = rpc.MemberRemoveRequest.FromString(message).ID
        # A member that removes itself may get the answer before it has applied the change.
        answer = self._responder_for(
            call, lambda: rpc.MemberRemoveResponse(members=self._members(without=removed))
        )
        self._member.change_members(RequestKind.MEMBER_REMOVE, rpc.Member(ID=removed), answer)

    def member_update(self, call: Call, message: bytes) -> None:
        """Change the peer URLs of a member."""
        self._checks.start(call, len(message), self._update(call, message))

    def _update(self, call: Call, message: bytes) -> Steps[None]:
        request = yield from decode(rpc.MemberUpdateRequest, message)
        if not are_valid_urls(request.peerURLs):
            # etcd accepts any URL here, but reports unknown members first.
            known = any(record.id == request.ID for record in self._member.members())
            call.fail(MEMBER_BAD_URLS if known else error_of(MemberNotFound()))
            return
        updated = rpc.Member(ID=request.ID, peerURLs=sorted(request.peerURLs))
        answer = self._responder_for(
            call, lambda: rpc.MemberUpdateResponse(members=self._members())
        )
        request_bytes = updated.SerializeToString()
        self._member.propose(RequestKind.MEMBER_UPDATE, request_bytes, answer, call)

    def member_promote(self, call: Call, message: bytes) -> None:
        """Turn a learner into a voter."""
        promoted = rpc.Member(ID=rpc.MemberPromoteRequest.FromString(message).ID)
        answer = self._responder_for(
            call, lambda: rpc.MemberPromoteResponse(members=self._members())
        )
        self._member.change_members(RequestKind.MEMBER_PROMOTE, promoted, answer)

    def _send_members(self, call: Call) -> None:
        call.respond(rpc.MemberListResponse(members=self._members()), revision=0)

    def _responder_for(
        self, call: Call, response: Callable[[], Message]
    ) -> Callable[[Outcome], None]:
        def done(outcome: Outcome) -> None:
            if isinstance(outcome, Refusal):
                call.refuse(outcome)
            else:
                call.respond(response(), revision=0)

        return done

    def _members(self, *, without: int = 0) -> list[rpc.Member]:
        return [
            rpc.Member(
                ID=record.id,
                name=record.name,
                peerURLs=record.peer_urls,
                clientURLs=record.client_urls,
                isLearner=record.is_learner,
            )
            for record in self._member.members()
            if record.id != without
        ]


def are_valid_urls(urls: Iterable[str]) -> bool:
    """Whether etcd accepts these as URLs of a member: at least one, each with a known scheme, host
    and port, and no path. Source: etcd client/pkg/types/urls.go (NewURLs)."""
    given = list(islice(urls, URLS_MAX + 1))
    return 0 < len(given) <= URLS_MAX and all(
        len(url) <= URL_CHARS_MAX and _is_valid_url(url.strip()) for url in given
    )


def _is_valid_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        host, port = parts.hostname, parts.port
    except ValueError:
        return False
    if parts.scheme in ("unix", "unixs"):
        return True
    return parts.scheme in ("http", "https") and bool(host) and port is not None and not parts.path
