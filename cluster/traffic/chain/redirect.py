"""The stage that puts the proxy's URLs into the list of members.

Clients take their next endpoints from this list, as Patroni and `etcdctl --cluster` do. They would
otherwise leave the proxy.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from conclave.cluster.traffic.call import Message, Stage

MEMBER_LIST: Final = "Cluster/MemberList"


class Redirect(Stage):
    """Replaces the client URLs of members.

    Args:
        urls: the URL of the proxy, by member ID.
        hide_others: members without one get no URL.
    """

    def __init__(self, urls: Mapping[int, str], *, hide_others: bool) -> None:
        self._urls = urls
        self._hide_others = hide_others

    def response(self, message: Message) -> None:
        """A member that has not started yet has no URL, and gets none."""
        if (listed := message.content) is not None:
            for member in listed.members:
                if member.ID in self._urls and member.clientURLs:
                    member.clientURLs[:] = [self._urls[member.ID]]
                elif self._hide_others:
                    del member.clientURLs[:]
            message = Message.of(listed)
        self.outer.response(message)
