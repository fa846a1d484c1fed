"""A call of Kubernetes' API on its way through the stages (`cluster.traffic.call`).

    response   messages                                            end
    an object  one, with a `Summary`                               0
    a watch    an empty one for the head, then one for each frame  0
    a stream   an empty one for the head, then the pieces          0
    an error   none                                                its HTTP status

A frame has an `Event`, unless it is a bookmark or an initial event. An unreadable frame has
`UNREAD`. A body that is too large to read is a stream.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from conclave.cluster.kubernetes.objects import Event, Summary
from conclave.cluster.traffic.call import Call
from conclave.cluster.traffic.kubernetes.request import ApiRequest
from conclave.cluster.traffic.kubernetes.status import Response
from conclave.cluster.traffic.writes.kube import Content, content_of
from conclave.cluster.traffic.writes.seen import SeenObjects
from conclave.cluster.traffic.writes.versions import Known, is_unchanged

SUCCESS: Final = 0
UNREAD: Final = Event("", Summary())


@dataclass(slots=True, kw_only=True)
class KubeCall(Call):
    """What the stages know about one request to the API server."""

    request: ApiRequest
    pause: Callable[[bool], None]
    """Stops or resumes reading from the API server."""
    seen: SeenObjects
    """Shared by all calls."""
    response: Response = field(default_factory=Response)
    """Set before the first message of the response, and before an error."""
    in_pieces: bool = False
    """The messages are parts of the body, and leave as they arrive."""
    encoding: str = ""
    """That of the response; "" = it is unknown, or the proxy cannot read it."""
    known: Known = field(default_factory=Known)
    target: str = ""
    """The path and the query that the API server gets; "" = those of the request."""
    _content: Content | None = None

    @property
    def object_path(self) -> str:
        """The URL path of the request's object."""
        return self.request.object_path

    @property
    def subject(self) -> tuple[str, str, str]:
        """The replica and the resource. A tap that is opened again has another source, so a new
        service inherits nothing."""
        return self.origin.tap.source, self.request.group, self.request.resource

    @property
    def content(self) -> Content:
        """The content of the request. It is computed once."""
        if self._content is None:
            self._content = content_of(self.request)
        return self._content

    def is_unchanged(self, found: Summary | None) -> bool:
        """Whether this response shows that a write has changed nothing."""
        has_created = self.response.status == 201 and not self.request.is_dry_run
        return not has_created and is_unchanged(self.request, found, self.known)
