"""Runs drills on a staging cluster, and checks afterwards that it is as it was."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from conclave.node.proto import rpc
from tests.support.conclave_process import ConclaveHome
from tests.support.home import at_home
from tests.support.staging import Staging

DEADLINE_S = 300.0
THEIRS = (b"registry/pods/default/shop", b"drill/rig-7/depth")
STEADY = {"for": "300ms", "operations_min": "5/s", "patience": "1m"}
WORKLOAD = {
    "writers": 1,
    "rate": "40/s",
    "linearizable": "20/s",
    "serializable": "5/s",
    "watchers": 1,
    "leases": 0,
    "timeout": "5s",
}
"""Without leases: in etcd 3.5.1, a leader that was paused or cut off ends them too early."""
SCRIPT = """from conclave import Cluster, drill

@drill(workload={workload!r}, steady={steady!r}, **{keys!r})
def mine(cluster, load):
{body}
"""


class Ended(NamedTuple):
    """A run of `conclave drill run`."""

    code: int
    report: dict[str, Any]
    """Or the error."""

    @property
    def reasons(self) -> str:
        return "; ".join(self.report.get("reasons") or [self.report.get("message", "")])

    @property
    def faults(self) -> list[str]:
        return [each["verb"] for each in self.report["injections"] if each["harmful"]]


class Operator:
    """Writes short drills, and runs them on a staging cluster."""

    def __init__(self, home: ConclaveHome, staging: Staging) -> None:
        self.home = home
        self.staging = staging

    def drill(self, *steps: Any, **more: Any) -> Path:
        path = self.home.directory / "short.json"
        keys = {"steady": STEADY, "workload": WORKLOAD, "steps": steps, **more}
        path.write_text(json.dumps(keys))
        return path

    def script(self, body: str, **keys: Any) -> Path:
        path = self.home.directory / "mine.py"
        lines = "\n".join(f"    {line}" for line in body.strip().splitlines())
        path.write_text(SCRIPT.format(workload=WORKLOAD, steady=STEADY, keys=keys, body=lines))
        return path

    def command(self, drill: Path | str, target: Path | None = None, *options: str) -> list[str]:
        file = target or self.staging.target()
        options += ("--allow-data-loss",)  # with `NO_LOSS`, an old etcd survives a kill too
        return self.home.command("drill", "run", str(drill), "--target", str(file), *options)

    def run(self, drill: Path | str, target: Path | None = None, *options: str) -> Ended:
        ended = self.ask(drill, target, "--json", "--yes", *options)
        return Ended(ended.returncode, json.loads(ended.stdout or ended.stderr.splitlines()[-1]))

    def ask(
        self, drill: Path | str, target: Path | None = None, *options: str
    ) -> subprocess.CompletedProcess[str]:
        """Without `--yes`, this prints the plan and does nothing."""
        return subprocess.run(
            self.command(drill, target, *options),
            env=self.home.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
        )

    def begin(self, drill: Path, target: Path | None = None) -> subprocess.Popen[str]:
        command = self.command(drill, target, "--json", "--yes")
        return subprocess.Popen(
            command, env=self.home.environment, stdout=subprocess.PIPE, text=True
        )

    def every_member(self, action: str, text: str, **more: Any) -> Path:
        """Write a target file in which all members have another command."""
        staging = self.staging
        return staging.target(
            {
                name: {action: text.format(service=staging.service(name)), **more}
                for name in staging.names
            }
        )


def keys_of(staging: Staging, revision: int = 0) -> list[tuple[bytes, bytes, int, int]]:
    with staging.client() as client:
        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
        found = client.range(everything).kvs
    return [(pair.key, pair.value, pair.mod_revision, pair.lease) for pair in found]


def all_run(staging: Staging) -> bool:
    return all(staging.state(name) in ("S", "R", "D") for name in staging.names)


@contextmanager
def unharmed(staging: Staging, directory: Path) -> Iterator[Operator]:
    """Give another client keys with a history and a lease. At the end, these keys, the members and
    the alarms are as before, and there is no other key."""
    with staging.client() as client:
        old = client.put(rpc.PutRequest(key=THEIRS[0], value=b"old")).header.revision
        client.put(rpc.PutRequest(key=THEIRS[0], value=b"new"))
        client.put(rpc.PutRequest(key=THEIRS[1], value=b"1200", lease=client.lease_grant(3_600)))

    def state() -> dict[str, object]:
        with staging.client() as client:
            members = sorted((each.ID, each.isLearner) for each in client.members())
            alarms = client.alarms()
        keys, history = keys_of(staging), keys_of(staging, old)
        return {"keys": keys, "history": history, "members": members, "alarms": alarms}

    before = state()
    try:
        with at_home(directory) as home:
            yield Operator(home, staging)
        assert all_run(staging)
        staging.await_service()
        assert (after := state()) == before, f"before: {before}\nafter: {after}"
    finally:  # for the next test
        staging.end_logins()
        for name in staging.names:
            for action in ("start", "resume", "restore"):
                staging.run(name, action)
        staging.await_service()
