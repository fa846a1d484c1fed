"""The stages that refuse requests: those that a target's permission does not allow, and those that
would run as another etcd user than the service's own."""

from __future__ import annotations

from collections.abc import Callable

from google.protobuf.message import DecodeError

from conclave.cluster.client.permission import PUTS, Permission, is_read
from conclave.cluster.model.errors import Unsafe
from conclave.cluster.traffic.call import Call, Message, Stage
from conclave.node.proto import rpc
from conclave.transport.grpc import Status


class Guard:
    """The permission of a *target*, an external etcd.

    Args:
        on_refusal: gets the reason for the first request that the permission did not allow.
    """

    def __init__(self, permission: Permission, on_refusal: Callable[[str], None]) -> None:
        self._permission = permission
        self._on_refusal = on_refusal
        self._has_refused = False
        self.objection = ""
        """Why no keys may be added now; "" = they may."""

    def permitted(self, method: str, message: Message) -> Message:
        """Return the message for the member. A lease gets an ID that shows it is the drill's own.

        Raises:
            Unsafe: the member must not get the request. The text has the next step.
        """
        request = message.encoded()
        try:
            if is_read(method, request):
                return message
            self._permission.check_write(method, request)
        except DecodeError as error:
            raise Unsafe(f"conclave cannot read the request of {method}") from error
        except Unsafe as error:
            text = f"{error.message} ({error.hint})" if error.hint else error.message
            if not self._has_refused:
                self._has_refused = True
                self._on_refusal(text)
            raise Unsafe(f"conclave: {text}") from error
        if method in PUTS and self.objection:
            raise Unsafe(f"conclave: {self.objection}")
        if method == "Lease/LeaseGrant":
            grant = rpc.LeaseGrantRequest.FromString(request)
            grant.ID = grant.ID or self._permission.draw_lease()
            return Message.of(grant)
        return message


class Permit(Stage):
    """Passes on only the requests that a `Guard` permits."""

    def __init__(self, call: Call, guard: Guard) -> None:
        self._method = call.method.name
        self._guard = guard

    def request(self, message: Message) -> None:
        """Pages, such as `/health`, change nothing."""
        try:
            if not self._method.startswith("/"):
                message = self._guard.permitted(self._method, message)
        except Unsafe as error:
            self.refuse(Status.PERMISSION_DENIED, error.message)
        else:
            self.inner.request(message)


def borrows_user(call: Call) -> bool:
    """Whether the member would take the user from the proxy's certificate, which is not that of the
    service. A token comes first, and the JSON gateway ignores certificates.

    Source: etcd server/etcdserver/v3_server.go (AuthInfoFromCtx).
    """
    origin = call.origin
    differs = bool(origin.proxy_user) and origin.user != origin.proxy_user
    logs_in = call.has_token or call.method.name == "Auth/Authenticate"
    return differs and origin.protocol == "grpc" and not logs_in


class KeepUser(Stage):
    """Refuses a call that `borrows_user`."""

    def __init__(self, call: Call) -> None:
        self._origin = call.origin

    def request(self, message: Message) -> None:
        """The text has the next step."""
        self.refuse(
            Status.PERMISSION_DENIED,
            f"conclave: tracing would change the user from {self._origin.user!r} to "
            f"{self._origin.proxy_user!r} (set the service's certificate in its variables "
            "ETCDCTL_CERT and ETCDCTL_KEY, or disable tracing)",
        )
