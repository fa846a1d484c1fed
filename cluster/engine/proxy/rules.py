"""The rules of the proxy in front of a target, an etcd that others run.

They refuse the requests that the user has not permitted, and replace the members' addresses in
answers by those of the proxy.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from google.protobuf.message import DecodeError

from conclave.cluster.client.permission import PUTS, Permission, is_read
from conclave.cluster.model.errors import Unsafe
from conclave.node.proto import rpc

MEMBER_LIST: Final = "Cluster/MemberList"
REQUEST_BYTES_MAX: Final = 32 << 20
"""Far above etcd's usual limit, so that the member is the one to refuse a large request."""


def method_of(path: str) -> str:
    """Return `KV/Put` for `/etcdserverpb.KV/Put`."""
    service, _, name = path.rpartition("/")
    return f"{service.rpartition('.')[2]}/{name}"


class Rules:
    """The rules of one target, shared by all members and both protocols.

    Args:
        urls: the URL of the proxy, by member ID.
        objection: returns why nothing may be added to the database now; "" = it may.
    """

    def __init__(
        self, permission: Permission, urls: Mapping[int, str], objection: Callable[[], str]
    ) -> None:
        self._permission = permission
        self._urls = urls
        self._objection = objection
        self.refusal = ""
        """The first request that the permission did not allow; "" = none."""

    def request(self, method: str, message: bytes) -> bytes:
        """Return the message for the member. A lease gets an ID that shows it is the drill's own.

        Raises:
            Unsafe: the member must not get the request. The text has the next step.
        """
        try:
            if is_read(method, message):
                return message
            self._permission.check_write(method, message)
        except DecodeError as error:
            raise Unsafe(f"conclave cannot read the request of {method}") from error
        except Unsafe as error:
            text = f"{error.message} ({error.hint})" if error.hint else error.message
            self.refusal = self.refusal or text
            raise Unsafe(f"conclave: {text}") from error
        if method in PUTS and (objection := self._objection()):
            raise Unsafe(f"conclave: {objection}")
        if method == "Lease/LeaseGrant":
            grant = rpc.LeaseGrantRequest.FromString(message)
            grant.ID = grant.ID or self._permission.draw_lease()
            return grant.SerializeToString()
        return message

    def answer(self, method: str, message: bytes) -> bytes:
        """Return the message for the program. Clients take their next endpoints from the list of
        members, as `etcdctl --cluster` does."""
        if method != MEMBER_LIST:
            return message
        listed = rpc.MemberListResponse.FromString(message)
        for member in listed.members:
            member.clientURLs[:] = [self._urls[member.ID]] if member.ID in self._urls else []
        return listed.SerializeToString()
