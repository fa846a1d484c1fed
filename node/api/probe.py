"""/health, /livez and /readyz: health checks with etcd's names, texts and query parameters.

    /health          one JSON line; 503 while it cannot serve (alarm, no leader, failed read)
                     ?exclude=NOSPACE ignores an alarm, ?serializable=true checks this member alone
    /livez /readyz   named checks, each also at /readyz/<name>; ?verbose lists them, ?exclude= skips

Nothing is cached: every request runs the checks. Their results are counted for /metrics.
Source: etcd server/etcdserver/api/etcdhttp/health.go.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

import msgspec

from conclave.node.api.errors import error_of
from conclave.node.api.member import Member
from conclave.node.machine.errors import Refusal
from conclave.node.proto import rpc
from conclave.transport.http1 import Headers, Request, Responder

OnResult = Callable[[str], None]
"""Receives the reason why a check failed; "" = success."""
Check = Callable[[OnResult], None]
Endpoint = Callable[[Request, Responder], None]

JSON: Final[Headers] = (("Content-Type", "application/json"),)
TEXT: Final[Headers] = (
    ("Content-Type", "text/plain; charset=utf-8"),
    ("X-Content-Type-Options", "nosniff"),
)
_PROBE = rpc.RangeRequest(key=b"health", serializable=True)
"""Reads one key, so that the cost does not depend on the size of the store."""


class Probes:
    """The health checks of one member, and their results."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self.health: Counter[bool] = Counter()
        """Answers of /health; True = healthy."""
        self.checks: Counter[tuple[str, str, bool]] = Counter()
        """Results of the named checks by (livez or readyz, name, success)."""
        self.last: dict[tuple[str, str], bool] = {}
        """The newest result of each check."""
        self.endpoints: dict[str, Endpoint] = {"/health": self._health}
        reads: dict[str, Check] = {"serializable_read": self._responds}
        self._add_endpoints("livez", reads)
        self._add_endpoints(
            "readyz",
            {
                "data_corruption": self._data_corruption,
                **reads,
                "linearizable_read": self._linearizable_read,
                "non_learner": self._non_learner,
            },
        )

    def _add_endpoints(self, kind: str, checks: dict[str, Check]) -> None:
        def answer(request: Request, responder: Responder, names: Iterable[str]) -> None:
            checking = _CheckRun(kind, checks, names, self._record)
            checking.run(lambda: checking.answer(request, responder))

        def all_but_excluded(request: Request, responder: Responder) -> None:
            # Unknown names are ignored: another release may have such a check.
            excluded = set(request.query.get("exclude", ()))
            answer(request, responder, [name for name in checks if name not in excluded])

        self.endpoints[f"/{kind}"] = all_but_excluded
        for name in checks:
            self.endpoints[f"/{kind}/{name}"] = partial(answer, names=[name])

    def _record(self, kind: str, name: str, passed: bool) -> None:
        self.checks[kind, name, passed] += 1
        self.last[kind, name] = passed

    # /health.

    def _health(self, request: Request, responder: Responder) -> None:
        excluded = set(request.query.get("exclude", ()))
        serializable = request.query.get("serializable", [""])[0] == "true"

        def on_result(failure: str) -> None:
            self.health[not failure] += 1
            found = {"health": "false" if failure else "true", "reason": failure}
            body = msgspec.json.encode(found)
            if failure:
                responder.respond(503, TEXT, body + b"\n")
            else:
                responder.respond(200, JSON, body)

        for alarm in self._member.status().alarms:
            if alarm.name not in excluded:
                on_result(f"ALARM {alarm.name}")
                return
        if not self._member.has_leader and not serializable:
            on_result("RAFT NO LEADER")
            return

        def read(failure: str) -> None:
            on_result(f"RANGE ERROR:{failure}" if failure else "")

        (self._serializable_read if serializable else self._linearizable_read)(read)

    # The checks of /livez and /readyz.

    def _data_corruption(self, on_result: OnResult) -> None:
        status = self._member.status()
        corrupt = any(alarm.kind == rpc.AlarmType.CORRUPT for alarm in status.alarms)
        on_result("alarm activated: CORRUPT" if corrupt else status.corrupt_reason)

    def _responds(self, on_result: OnResult) -> None:
        """A corrupt member passes, as in etcd. A failed /livez causes restarts, which repair
        nothing and cost the cluster a vote."""
        if self._member.corrupt:
            on_result("")
        else:
            self._serializable_read(on_result)

    def _serializable_read(self, on_result: OnResult) -> None:
        outcome = self._member.machine.range(_PROBE)
        on_result(error_of(outcome).text if isinstance(outcome, Refusal) else "")

    def _linearizable_read(self, on_result: OnResult) -> None:
        def on_read_index(refusal: Refusal | None) -> None:
            if refusal is None:
                self._serializable_read(on_result)
            else:
                on_result(error_of(refusal).text)

        self._member.read(on_read_index)

    def _non_learner(self, on_result: OnResult) -> None:
        on_result("not supported for learner" if self._member.is_learner else "")


class _CheckRun:
    """The checks of one request, run one after the other, because some take a round through
    Raft."""

    def __init__(
        self,
        kind: str,
        checks: dict[str, Check],
        names: Iterable[str],
        record: Callable[[str, str, bool], None],
    ) -> None:
        self._kind = kind
        self._checks = checks
        self._left = list(names)
        self._record = record
        self._lines: list[str] = []
        self._failed = False

    def run(self, done: Callable[[], None]) -> None:
        """Run the remaining checks, then call `done`."""
        if not self._left:
            done()
            return
        name = self._left.pop(0)

        def on_result(failure: str) -> None:
            self._failed = self._failed or bool(failure)
            self._lines.append(f"[-]{name} failed: {failure}\n" if failure else f"[+]{name} ok\n")
            self._record(self._kind, name, not failure)
            self.run(done)

        self._checks[name](on_result)

    def answer(self, request: Request, responder: Responder) -> None:
        """Answer with the results. Each check is listed if one failed, or with ?verbose."""
        lines = "".join(self._lines)
        if self._failed:
            responder.respond(503, TEXT, f"{lines}\n".encode())
        else:
            listed = lines if "verbose" in request.query else ""
            responder.respond(200, TEXT, f"{listed}ok\n".encode())
