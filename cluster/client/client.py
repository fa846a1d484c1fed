"""The blocking client of a supervisor's management socket. `methods` has its thin methods.

It uses only the standard library, without asyncio, because each command of the command line loads
it. The code that starts, signals and deletes clusters is imported where it is needed.

    for progress in launch(ClusterConfig(nodes=3)):       # until a write was committed
        print(progress["phase"], progress["ms"])
    client = ClusterClient("default")
    client.kill(["leader"])                                # {"resolved": ["n2"], "done": ["n2"], …}
    client.wait("ready", timeout_ms=2_000)

A *selector* is a text that names nodes, such as `n2`, `leader` or `minority`. A *service* is a
program of the user that runs beside the nodes.

Every method may raise `NotRunning` (immediately, not after a timeout), `WaitTimeout`, or the error
that the supervisor answered. All are `ClusterError`s with an `exit_code`. `cluster.client.patience`
has the limits for a supervisor that does not respond.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, Self, cast

from conclave.cluster.client.methods import LIMITS_MS, DeclaredMethods
from conclave.cluster.client.patience import (
    LATE_S,
    SILENCE_S,
    Countdown,
    Patience,
    Unresponsive,
)
from conclave.cluster.client.unix_http import HttpAnswer, checked, connect, request, request_json
from conclave.cluster.directories.known_clusters import (
    KnownCluster,
    describe,
    expect_down,
    guards_writes,
    known_clusters,
    named_hint,
    usual_socket,
)
from conclave.cluster.model.errors import (
    BadRequest,
    Conflict,
    Held,
    Outdated,
    Unreachable,
    WaitTimeout,
)
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.request_id import current_request_id

if TYPE_CHECKING:
    from conclave.cluster.client.supervisor_process import SupervisorProcess
    from conclave.cluster.methods.cluster import StoppedCluster
    from conclave.cluster.methods.members import Authenticated
    from conclave.cluster.methods.method import Method, Result
    from conclave.cluster.methods.services import AddedService
    from conclave.cluster.model.document import (
        Event,
        NodeDocument,
        Sample,
        StatusDocument,
    )
    from conclave.cluster.model.service_settings.settings import ServiceSettings

__all__ = ["ClusterClient", "KnownCluster", "known_clusters"]

ROLLING_MS = 600_000
"""Time limit of a rolling command, which takes as long as the nodes need."""
ROLLING_PAUSES = 100
"""A rolling command also gets the time for this many of the pauses that it asks for."""
DEADLINE_MAX_MS = 2**31 - 1
KILLING_TIMEOUTS = frozenset({"stop", "restart", "down"})
"""Commands that do not give up at their timeout, but go on with SIGKILL."""
RESTORES = frozenset({"kv.restore", "snapshot.restore"})
"""Like rolling commands, they stop after the present step if the caller is interrupted."""
GRACE_MS = 5_000
"""Added to a command's own timeout, so that the supervisor's answer arrives."""
SERVICE_MS = 30_000
"""Extra time for a new service, whose program is started, and ended if it does not become ready."""


class ClusterClient(DeclaredMethods):
    """A client for the supervisor of one cluster. Each call is one connection, so instances are
    cheap."""

    def __init__(
        self, name: str = "default", *, socket: Path | None = None, timeout_ms: int | None = None
    ) -> None:
        self.name = name
        self._given_socket = socket
        self.timeout_ms = 30_000 if timeout_ms is None else timeout_ms
        self.given_timeout_ms = timeout_ms
        """None = `timeout_ms` counts the time without progress."""
        self._until: float | None = None
        self.call_login: tuple[str, str] | None = None
        """The etcd user that is sent with each call. The supervisor does not keep it."""

    def within(self, timeout_s: float) -> Self:
        """A client for the requests of one wait. They share its timeout, which alone limits their
        wait for a supervisor that does not respond."""
        import copy  # few commands wait

        limited = copy.copy(self)
        limited._until = time.monotonic() + timeout_s
        return limited

    def status(self) -> StatusDocument:
        """The status of the whole cluster, never cached."""
        return cast("StatusDocument", self._get("/v1/status"))

    def node(self, name: str) -> NodeDocument:
        """The status of one node.

        Raises:
            NoSuchNode: no node has this name.
        """
        return cast("NodeDocument", self._get(f"/v1/nodes/{name}"))

    def login(self) -> tuple[str, str] | None:
        """The etcd user and password for the load of a drill; None = the token is enough."""
        return self.credentials()[1]

    def credentials(self) -> tuple[str, tuple[str, str] | None]:
        """The token and the login with which the supervisor sends requests to the members."""
        found = self.token()
        login = found["login"]
        return found["token"], (login[0], login[1]) if login else None

    def trend(self, *, since_ms: int = 0) -> list[Sample]:
        """One sample per second of the last 15 minutes, or those after `since_ms`."""
        target = f"/v1/trend?since_ms={since_ms}"
        answer = checked(self._open_get(target))
        return [json.loads(line) for line in answer.body().splitlines()]

    def events(
        self, *, since: int = 0, follow: bool = False, status_ms: int = 0
    ) -> Iterator[Event]:
        """Events with `seq` > since, oldest first.

        With `follow`, the first value is a snapshot ({"type": "snapshot", "seq", "status"}), and
        the iterator continues until the supervisor ends. `status_ms` repeats the snapshot at that
        interval.
        """
        target = f"/v1/events?since={since}&follow={int(follow)}"
        if status_ms:
            target += f"&status_ms={status_ms}"
        answer = checked(self._open_get(target, follow=follow))
        yield from map(json.loads, answer.lines())

    def open_events(self) -> HttpAnswer:
        """Follow the events from now on. The first line of the response is a snapshot."""
        return checked(self._open_get("/v1/events?since=0&follow=1", follow=True))

    def metrics(self) -> str:
        """Prometheus text about the supervisor and all nodes."""
        return checked(self._open_get("/metrics")).body().decode()

    def authenticate(self, user: str, password: str) -> Authenticated:
        """Set the user with which the supervisor manages the members of a real etcd. On a
        connected cluster, it applies only to the calls of this client."""
        answer = super().authenticate(user, password)
        self.call_login = (user, password) if answer["per_call"] else None
        return answer

    def down(
        self, *, wipe: bool = False, allow_data_loss: bool = False, timeout_ms: int = 10_000
    ) -> StoppedCluster:
        """Stop all nodes and the supervisor; returns when its process has ended.

        A paused supervisor is resumed first. One that still does not respond is ended by signals,
        and then the result names no nodes.

        Raises:
            WaitTimeout: the supervisor still runs after the timeout and some grace.
            Conflict: scheduled backups lack writes that the wipe would delete, and
                `allow_data_loss` is not set.
        """
        from conclave.cluster.client.supervisor_process import end_by_signal, resume_supervisor
        from conclave.cluster.directories.removal import remove

        until = time.monotonic() + (timeout_ms + GRACE_MS) / 1e3
        params = {"wipe": wipe} | ({"allow_data_loss": True} if allow_data_loss else {})
        try:
            try:
                return self._down_by_command(params, timeout_ms)
            except Unresponsive as error:
                if not error.data["paused"]:
                    raise
            resume_supervisor(self._socket_from_data_directory())
            return self._down_by_command(params, timeout_ms)
        except Unreachable:
            self._refuse_unchecked_wipe(params)
            try:  # its sockets were deleted, or it is on its way down already
                expect_down(self.name)
            except Held:
                end_by_signal(describe(self.name), (timeout_ms + GRACE_MS) / 1e3)
        except Unresponsive as error:
            known = describe(self.name)
            if known.pid is None or known.pid != error.data["pid"]:
                raise
            self._refuse_unchecked_wipe(params)
            end_by_signal(known, until - time.monotonic(), kill=True)
        if wipe:
            remove(self.name)
        return {"stopped": [], "wiped": wipe}

    def _refuse_unchecked_wipe(self, params: Mapping[str, bool]) -> None:
        if params == {"wipe": True} and guards_writes(describe(self.name)):
            raise Conflict(
                f"cluster {self.name!r} was not deleted, because its supervisor cannot confirm "
                "that the backups have all writes",
                hint=then(command("down"), command("down", wipe=True)).on(self.name),
            )

    def _down_by_command(self, params: Mapping[str, Any], timeout_ms: int) -> StoppedCluster:
        silence_s = min(SILENCE_S, timeout_ms / 1e3 + LATE_S)
        pid = int(self._post("ping", {}, self.timeout_ms, Patience(silence_s))["pid"])
        with self.supervisor_process() as supervisor_process:
            until = time.monotonic() + (timeout_ms + GRACE_MS) / 1e3
            answer = self.call("down", **params, timeout_ms=timeout_ms)
            # The supervisor answers before it deletes the data, which may be many gigabytes.
            if supervisor_process.wait(until):
                return cast("StoppedCluster", answer)
        if supervisor_process.pid:
            raise WaitTimeout(
                f"supervisor {supervisor_process.pid} is still running",
                hint=f"kill -9 {supervisor_process.pid}",
            )
        raise WaitTimeout(
            "the supervisor is still running in another container",
            hint=f"run kill -9 {pid} in that container",
        )

    def add_service(self, settings: ServiceSettings, *, start: bool = True) -> AddedService:
        """Start a service; returns its name, port and pid when it is ready. Without `start`, it is
        only declared."""
        # Imported here: a command without services does not need them.
        import msgspec

        from conclave.cluster.settings.variables import caller_variables

        deadline_ms = int(settings.ready_timeout_ms) + SERVICE_MS
        added = self.call(
            "service.add",
            deadline_ms=deadline_ms,
            settings=msgspec.to_builtins(settings),
            environment=caller_variables(),
            start=start,
        )
        return cast("AddedService", added)

    @property
    def runtime(self) -> Path:
        """The supervisor's runtime directory."""
        return self._socket.parent

    def supervisor_process(self) -> SupervisorProcess:
        """The process of the running supervisor, to wait for its end.

        Raises:
            NotRunning: no supervisor answers.
        """
        from conclave.cluster.client.supervisor_process import SupervisorProcess

        return SupervisorProcess(
            *connect(self._socket, Countdown(self._patience()), self._socket_from_data_directory)
        )

    def send(self, params: Method[Result]) -> Result:
        """Call the method that a value of `cluster.methods` declares."""
        given = {name: getattr(params, name) for name in params.__struct_fields__}
        return cast("Result", self.call(params.declaration.name, **given))

    def call(self, method: str, *, deadline_ms: int = 0, **params: Any) -> dict[str, Any]:
        """Call any management command. Parameters that are None keep the supervisor's defaults.

        Args:
            deadline_ms: time limit of the call, if longer than the command's own.
        """
        given = {name: value for name, value in params.items() if value is not None}
        extends = not deadline_ms and self.given_timeout_ms is None and self._until is None
        deadline_ms = max(deadline_ms, _own_limit_ms(method, given), self.timeout_ms)
        patience = self._patience(deadline_ms + GRACE_MS)
        if isinstance(timeout_ms := given.get("timeout_ms"), int) and self._until is None:
            if method == "wait":
                patience = Patience.of_wait(timeout_ms / 1e3)
            elif method not in KILLING_TIMEOUTS:
                silence_s = min(patience.silence_s, timeout_ms / 1e3 + LATE_S)
                patience = Patience(patience.total_s, silence_s)
        patience.extends = extends and (timeout_ms is None or method in KILLING_TIMEOUTS)
        return self._post(method, given, deadline_ms, patience)

    def _post(
        self, method: str, params: Mapping[str, Any], deadline_ms: int, patience: Patience
    ) -> dict[str, Any]:
        request = current_request_id() or 1
        body: dict[str, object] = {"id": request, "method": method, "params": params}
        body["deadline_ms"] = deadline_ms
        if self.call_login is not None:
            body["login"] = self.call_login
        content = json.dumps(body, default=_reject_json_value).encode()
        try:
            document = request_json(
                *(self._socket, "POST", "/v1/rpc", content),
                timeout_s=patience,
                otherwise=self._socket_from_data_directory,
                stoppable=method in RESTORES or _is_rolling(params),
            )
        except BadRequest as error:
            if unsupported := _unsupported(method, params, error):
                restart = named_hint(then(command("down"), command("up")), self.name)
                raise Outdated(
                    f"the supervisor of {self.name!r} does not support {unsupported}",
                    hint=Hint("if conclave was upgraded: ", restart),
                    data=error.data,
                ) from None
            raise
        return cast("dict[str, Any]", document["result"])

    def _get(self, target: str) -> Mapping[str, Any]:
        return request_json(
            self._socket,
            "GET",
            target,
            timeout_s=self._patience(),
            otherwise=self._socket_from_data_directory,
        )

    def _open_get(self, target: str, *, follow: bool = False) -> HttpAnswer:
        return request(
            self._socket,
            "GET",
            target,
            timeout_s=self._patience(),
            otherwise=self._socket_from_data_directory,
            follow=follow,
        )

    def _patience(self, total_ms: int | None = None) -> Patience:
        """The limits of a request. A client with a long timeout also accepts a longer silence."""
        if self._until is not None:
            return Patience.of_wait(max(0.0, self._until - time.monotonic()))
        silence_s = max(SILENCE_S, self.timeout_ms / 3e3)
        return Patience((total_ms or self.timeout_ms) / 1e3, silence_s)

    @property
    def _socket(self) -> Path:
        return self._given_socket or usual_socket(self.name)

    def _socket_from_data_directory(self) -> Path:
        """The socket that is found through the data directory. The usual one may have been deleted,
        or belong to a shell with another XDG_RUNTIME_DIR."""
        if self._given_socket:
            return self._given_socket
        known = describe(self.name)
        if known.state == "running" and not os.path.exists(known.socket):
            raise Unreachable(
                f"cluster {self.name!r} is running (supervisor {known.pid}), but its sockets are "
                "missing",
                hint=Hint(
                    command("down").on(self.name), "; if it has just been started, try again"
                ),
                data={"directory": str(known.directory), "pid": known.pid},
            )
        return known.socket


def _unsupported(method: str, params: Mapping[str, Any], error: BadRequest) -> str | None:
    """The command or the parameter that a supervisor has refused as unknown; None = neither.

    This is the only rule for a supervisor that was started before an upgrade. It performs each
    command with its own code, and gets all parameters, so it cannot apply an older default.
    """
    if method not in error.data.get("verbs", [method]):
        return f"the command {method!r}"
    for name in params:
        if name not in error.data.get("parameters", params):
            return f"the parameter {name!r} of {method!r}"
    return None


def _is_rolling(params: Mapping[str, Any]) -> bool:
    """Whether a command takes nodes down one at a time."""
    return bool(params.get("rolling") or params.get("gap_ms"))


def _own_limit_ms(method: str, params: Mapping[str, Any]) -> int:
    """The time that a command may need, by its parameters."""
    if not _is_rolling(params):
        return int(params.get("timeout_ms", LIMITS_MS.get(method, 0))) + GRACE_MS
    pauses = (params.get(name) for name in ("gap_ms", "restart_after_ms"))
    pause_ms = sum(each for each in pauses if isinstance(each, int))
    return min(ROLLING_MS + ROLLING_PAUSES * pause_ms, DEADLINE_MAX_MS)


def _reject_json_value(value: object) -> NoReturn:
    raise BadRequest(f"{value!r} must be a string or a number", hint="for a node, use its name")
