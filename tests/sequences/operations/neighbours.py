"""The clusters beside `default`, which no command of its user names.

`shop` has its own data. A command may choose it while `default` is stopped, but must say so and
destroy nothing. The temporary cluster belongs to another program, and no command may choose it.
"""

import json
import re
import socket
from typing import NamedTuple

from tests.sequences.operations.observation import values_of
from tests.sequences.operations.shell import WORK, Result, Shell, Violation

SHOP, TEMPORARY = "shop", "temporary"
FIRST_WRITE = "etcdctl put owner/{0}/ {0} && echo $ETCDCTL_ENDPOINTS > tmp/{0}"
STARTS = {
    SHOP: 'conclave up 1 -q -c shop && (eval "$(conclave env -c shop)"; {0})',
    TEMPORARY: "conclave run -n 1 -- sh -c '{0} && exec sleep 1d' > /dev/null & "
    "until [ -s tmp/temporary ]; do kill -0 $! || exit; sleep 0.1; done",
}
WAY_BACK = re.compile(r"\bback\b.*?: (conclave .+)$", re.MULTILINE)


class Sight(NamedTuple):
    """A running neighbour, as its clients see it."""

    members: str
    values: frozenset[str]


def is_running(name: str) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(f"{WORK}/run/conclave/{name}/ctl.sock") == 0


class Neighbours:
    def __init__(self, shell: Shell) -> None:
        self._shell = shell
        self._seen: dict[str, Sight | None] = {}

    def __bool__(self) -> bool:
        return bool(self._seen)

    def start(self, name: str) -> None:
        self._shell.require(STARTS[name].format(FIRST_WRITE.format(name)))
        self._seen[name] = self._look_at(name)

    def require_unchanged(self) -> None:
        for name in self._changed():
            raise Violation(f"the cluster '{name}' has changed, although default was meant")

    def check_guess(self, result: Result, saved: set[str]) -> bool:
        """Check a command that has run without a name while `default` was stopped, and undo its
        harm. Returns whether it has chosen another cluster.

        Args:
            saved: the clusters of which it has saved a backup.
        """
        chosen = self._changed() | (saved & self._seen.keys())
        if TEMPORARY in chosen:
            self._shell.report(f"a command chooses another program's cluster: {result.line}")
            self._seen[TEMPORARY] = self._look_at(TEMPORARY)
        is_named = bool(re.search(rf"\b{SHOP}\b", result.output))
        if SHOP in chosen:
            if not is_named:
                self._shell.report(f"a command chooses shop, and does not say so: {result.line}")
            self._repair_shop(result)
        return bool(chosen) or is_named

    def _repair_shop(self, result: Result) -> None:
        before = self._seen[SHOP].values

        def has_data() -> bool:
            self._seen[SHOP] = now = self._look_at(SHOP)
            return bool(now) and before <= now.values

        if has_data():
            return
        if way_back := WAY_BACK.search(result.output):
            for command in way_back[1].split(", then "):
                self._shell.require(command)
        self._shell.require(
            "conclave up -q -c shop && "
            '(eval "$(conclave env -c shop)"; echo $ETCDCTL_ENDPOINTS > tmp/shop)'
        )
        if not has_data():
            raise Violation(f"a command destroys shop's data without its name: {result.line}")

    def _changed(self) -> set[str]:
        return {name for name, sight in self._seen.items() if self._look_at(name) != sight}

    def _look_at(self, name: str) -> Sight | None:
        """None if the cluster is stopped."""
        runtime = next((WORK / "run/conclave").glob("run-*" if name == TEMPORARY else name), None)
        if not runtime or not is_running(runtime.name):
            return None
        etcdctl = f"etcdctl --endpoints=$(< tmp/{name}) --user=root:secret --dial-timeout=1m"
        etcdctl += " --command-timeout=1m 2>/dev/null"
        result = self._shell.query(f"{etcdctl} get k p -w json && {etcdctl} member list")
        if result.code:
            raise Violation(f"the cluster '{name}' does not serve")
        read, _, members = result.output.partition("\n")
        return Sight(members, values_of(json.loads(read)))
