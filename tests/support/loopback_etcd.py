"""A real etcd on loopback that is run like a team's own, with a target file for all operations.

    with LoopbackEtcd(tmp_path / "etcd") as etcd, at_home(tmp_path / "home") as home:
        etcd.connect(home)
        etcd.lose_disk("c")
        home.done("replace", "c", "--yes")

The members have the flags that are most dangerous with an empty data directory.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from shlex import join, quote
from typing import Any, Self

import yaml

from conclave.cluster.engine.binary import find_etcd
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from tests.support.etcd_choice import chosen_etcd
from tests.support.etcd_cluster import free_ports
from tests.support.home import at_home
from tests.support.staging import DEADLINE_S, NAMES, runs, wait

SERVICE = """#!/bin/sh
# etcd-service check|kill|stop|start|pause|resume. A script `hook` runs first, with the action.
cd {folder} || exit 255
[ ! -e hook ] || sh hook "$1" || exit
pid=$(cat pid 2>/dev/null)
runs() {{ [ -n "$pid" ] && grep -qs '^State:.[^ZX]' "/proc/$pid/status"; }}
end() {{ ! runs || kill "$1" "$pid"; while runs; do kill -CONT "$pid"; sleep 0.01; done; true; }}
case $1 in
check) runs && echo "$pid" ;;
kill) end -KILL ;;
stop) end -TERM ;;
pause) kill -STOP "$pid" ;;
resume) kill -CONT "$pid" ;;
start) runs || {{ setsid ./etcd {flags} >>log 2>&1 </dev/null & echo $! >pid; }} ;;
esac
"""
ACTIONS = ("check", "kill", "stop", "start", "pause", "resume")
QUICK = ("--heartbeat-interval=50", "--election-timeout=500")


class LoopbackEtcd:
    """Exists inside of its context.

    Args:
        flags: for each member.
        program: the server; "" = as for `conclave up --engine etcd`.
        grown: `a` founds the cluster alone and the others join, as with kubeadm. That is slower.
    """

    def __init__(
        self,
        folder: Path,
        size: int = 3,
        *,
        flags: Sequence[str] = QUICK,
        program: str = "",
        grown: bool = False,
    ) -> None:
        self.folder = folder
        self.names = NAMES[:size]
        self.program = find_etcd(program).path
        ports = iter(free_ports(2 * size))
        self._client_urls = {name: f"http://127.0.0.1:{next(ports)}" for name in self.names}
        self.peer_urls = {name: f"http://127.0.0.1:{next(ports)}" for name in self.names}
        self._flags = flags
        self._is_grown = grown

    def __enter__(self) -> Self:
        """The founding flags name all members. Afterwards `a` names only itself, as the first
        member of kubeadm does. So with an empty directory, it would serve as another cluster."""
        try:
            for name in self.names:
                (self.folder / name).mkdir(parents=True)
                self.install(name, self.program)
                if self._is_grown:
                    self._grow(name)
                    continue
                self._write_service(name, self.names)
                self.run(name, "start")
            self.await_service()
            self._write_service("a", ["a"])
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for name in self.names:
            (self.folder / name / "hook").unlink(missing_ok=True)
            if pid := self.pid(name):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
                wait(lambda pid=pid: not runs(pid), f"{name} does not exit")

    def endpoint(self, name: str) -> str:
        return self._client_urls[name]

    def data_dir(self, name: str) -> Path:
        return self.folder / name / "data"

    def service(self, name: str) -> str:
        return str(self.folder / name / "etcd-service")

    def pid(self, name: str) -> int:
        """0 = it does not run."""
        with suppress(OSError, ValueError):
            return pid if runs(pid := int((self.folder / name / "pid").read_text())) else 0
        return 0

    def run(self, name: str, action: str) -> None:
        """Do one of `ACTIONS` to a member, as its team would."""
        subprocess.run([self.service(name), action], timeout=DEADLINE_S, check=True)

    def install(self, name: str, program: str) -> None:
        """Give a member another program for its next start."""
        (link := self.folder / name / "etcd").unlink(missing_ok=True)
        link.symlink_to(program)

    def lose_disk(self, *names: str) -> None:
        for name in names:
            self.run(name, "kill")
            shutil.rmtree(self.data_dir(name))

    def client(self, *names: str) -> EtcdClient:
        return EtcdClient([self.endpoint(name) for name in names or self.names], timeout_s=5.0)

    def await_service(self, *names: str) -> None:
        """Wait until each member serves a linearizable read."""

        def serves(name: str) -> bool:
            with suppress(ClientError), EtcdClient([self.endpoint(name)], timeout_s=1.0) as client:
                return bool(client.range(rpc.RangeRequest(key=b"absent")).header.revision)
            return False

        for name in names or self.names:
            wait(lambda name=name: serves(name), f"{name} does not serve")

    def put(self, count: int, prefix: bytes = b"key") -> None:
        with self.client() as client:
            for number in range(count):
                client.put(rpc.PutRequest(key=b"%s/%d" % (prefix, number), value=b"%d" % number))

    def keys(self, name: str) -> dict[bytes, bytes]:
        """All keys, by a linearizable read at one member."""
        with self.client(name) as client:
            found = client.range(rpc.RangeRequest(key=b"\0", range_end=b"\0"))
        return {each.key: each.value for each in found.kvs}

    def member_ids(self) -> dict[str, int]:
        """The voters, by the names in the target file."""
        names = {url: name for name, url in self.peer_urls.items()}
        with self.client(*filter(self.pid, self.names)) as client:
            return {names[e.peerURLs[0]]: e.ID for e in client.members() if not e.isLearner}

    def target_file(self, changes: Mapping[str, Mapping[str, Any]] | None = None) -> Path:
        """Write the target file. `changes` are keys of members by name; None omits one."""
        members = {
            name: {
                "endpoint": self.endpoint(name),
                "via": "local",
                **{action: f"{quote(self.service(name))} {action}" for action in ACTIONS},
                "start_timeout": "3s",
                "data_dir": str(self.data_dir(name)),
                "version": f"{quote(str(self.folder / name / 'etcd'))} --version",
                "logs": f"tail -n 600 {quote(str(self.folder / name / 'log'))}",
                **(changes or {}).get(name, {}),
            }
            for name in self.names
        }
        members = {name: {k: v for k, v in e.items() if v} for name, e in members.items()}
        path = self.folder / "prod.yaml"
        path.write_text(yaml.safe_dump({"members": members}, sort_keys=False))
        return path

    def connect(self, home: Any, *options: str, changes: Any = None) -> None:
        """Connect it as `prod` with maintenance, and make that the cluster of a `Home`."""
        home.environment |= {"CONCLAVE_CLUSTER": "prod", "CONCLAVE_ETCD": self.program}
        file = str(self.target_file(changes))
        home.done("connect", "prod", "--target", file, "--allow-maintenance", *options)

    def _grow(self, name: str) -> None:
        def is_added() -> bool:
            with suppress(ClientError), self.client("a") as client:
                return bool(client.member_add([self.peer_urls[name]], learner=False))
            return False

        if name != "a":
            wait(is_added, f"{name} was not added")
        founders = self.names[: self.names.index(name) + 1]
        self._write_service(name, founders, "new" if name == "a" else "existing")
        self.run(name, "start")
        self.await_service(name)

    def flags(self, name: str, founders: Sequence[str] = (), state: str = "new") -> list[str]:
        """etcd's names differ from those in the target file, as host names do."""
        founders = founders or [name]
        return [
            f"--name=host-{name}",
            f"--data-dir={self.data_dir(name)}",
            f"--listen-client-urls={self.endpoint(name)}",
            f"--advertise-client-urls={self.endpoint(name)}",
            f"--listen-peer-urls={self.peer_urls[name]}",
            f"--initial-advertise-peer-urls={self.peer_urls[name]}",
            "--initial-cluster=" + ",".join(f"host-{e}={self.peer_urls[e]}" for e in founders),
            f"--initial-cluster-state={state}",
            "--log-level=warn",
            *self._flags,
        ]

    def _write_service(self, name: str, founders: Sequence[str], state: str = "new") -> None:
        script, flags = Path(self.service(name)), self.flags(name, founders, state)
        script.write_text(SERVICE.format(folder=quote(str(script.parent)), flags=join(flags)))
        script.chmod(0o755)


def etcd_with_keys(tmp_path: Path) -> Iterator[LoopbackEtcd]:
    """For a fixture. The path needs quoting in every command."""
    with LoopbackEtcd(tmp_path / "it's etcd", program=chosen_etcd().path) as made:
        made.put(20)
        yield made


def new_home(tmp_path: Path) -> Iterator[Any]:
    """For a fixture."""
    (tmp_path / "home").mkdir()
    with at_home(tmp_path / "home") as made:
        yield made
