"""An etcd of several machines: each member in a network namespace with an address of its own.

    this machine ── bridge ─┬─ veth ── machine 1: etcd a
                            ├─ veth ── machine 2: etcd b
                            └─ veth ── machine 3: etcd c

Each machine has an sshd, and a script `etcd-service` as a team would write one. Its account has
bash, dash or tcsh as login shell, and may use sudo. Accounts and sudo's rules exist only in the
mount namespace of that sshd.

The addresses are from the range for tests of network devices (RFC 2544), so they meet no real host.
"""

from __future__ import annotations

import os
import random
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import yaml

from conclave.cluster.engine.binary import find_etcd
from conclave.cluster.settings.certificate import make_certificates
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.transport.tls import ClientFiles

DEADLINE_S = 60.0
SYSTEM_PATH = f"{os.environ['PATH']}:/usr/sbin"
CLIENT_FILES = ("ca.crt", "client.crt", "client.key")
NAMES = ("a", "b", "c", "d", "e")
LOGIN_SHELLS = ("bash", "dash", "tcsh")
NO_LOSS = "--backend-batch-interval=1h"
"""etcd 3.5.0 to 3.5.2 advance their applied index before they apply an entry. If a periodic commit
falls in between and a kill follows, the member skips that write for good, and a drill rightly says
VIOLATED. Without periodic commits, a killed member applies its log again.

No kill may follow a defragmentation: in these releases it commits the keys without the index."""
SSHD = """ListenAddress {address}
HostKey {keys}/host
PidFile none
AuthorizedKeysFile /run/authorized_keys
StrictModes no
UsePAM no
PasswordAuthentication no
"""
SSH = """Host {name}
HostName {address}
User team
IdentityFile {keys}/client
UserKnownHostsFile {keys}/known_hosts
KexAlgorithms curve25519-sha256
"""
SUDOERS = """Defaults !fqdn, !syslog, !pam_session, !pam_acct_mgmt
Defaults secure_path=/usr/sbin:/usr/bin:/sbin:/bin
root, team ALL=(ALL) NOPASSWD: ALL
"""
PASSWD = """root:*:0:0::/root:/bin/sh
sshd:*:60000:65534::/run/sshd:/usr/sbin/nologin
team:*:60001:65534::/:{shell}
"""
BOOT = """mount -t tmpfs -o mode=755 none /run && mkdir /run/sshd &&
install -m 644 {keys}/client.pub /run/authorized_keys &&
mount --bind passwd /etc/passwd && mount --bind sudoers /etc/sudoers &&
exec {sshd} -D -E "$PWD/sshd.log" -f "$PWD/sshd_config"
"""
SERVICE = """#!/bin/sh
# etcd-service check|kill|stop|start|pause|resume|cut|restore
# While the file `always` exists, etcd is restarted after 100 ms, and counts as running.
cd {folder} || exit 1
pid=$(cat pid 2>/dev/null)
runs() {{ [ -n "$pid" ] && grep -qs '^State:.[^ZX]' "/proc/$pid/status"; }}
gone() {{ while runs; do sleep 0.01; done; }}
case $1 in
check) runs || [ -e always ] ;;
kill) kill -KILL "$pid" && gone ;;
stop) kill -TERM "$pid" && gone ;;
pause) kill -STOP "$pid" ;;
resume) kill -CONT "$pid" ;;
start) runs || {{ setsid flock -w 1 lock "$0" serve >>log 2>&1 </dev/null & }} ;;
serve) while :; do {etcd} & echo $! >pid; wait; [ -e always ] || exit; sleep 0.1; done ;;
cut) for peer in {peers}; do ip route replace blackhole "$peer"; done ;;
restore) for peer in {peers}; do ip route delete blackhole "$peer" 2>/dev/null; done; true ;;
esac
"""
ACTIONS = ("check", "kill", "stop", "start", "pause", "resume", "cut", "restore")


class Staging:
    """Exists inside of its context.

    Args:
        learner: the last member is a learner.
        flags: for each etcd. `{address}` stands for that of its machine.
        program: the server; "" = search for an etcd.
        ssh: the machines have an sshd.
    """

    def __init__(
        self,
        folder: Path,
        size: int = 3,
        *,
        tls: bool = False,
        learner: bool = False,
        flags: Sequence[str] = (NO_LOSS,),
        program: str = "",
        ssh: bool = True,
    ) -> None:
        self.folder = folder
        self.names = NAMES[:size]
        self.voters = self.names[:-1] if learner else self.names
        self.certificates = folder / "tls" if tls else None
        """They include one for clients, which the members require."""
        self.login: tuple[str, str] | None = None
        """The user of `client`, once a test has turned authentication on."""
        self._flags = flags
        self._program = program
        self._logins = self.names if ssh else ()
        self._sshds: list[subprocess.Popen[bytes]] = []

    def host(self, name: str) -> str:
        """The network namespace of a member's machine."""
        return f"{self._id}{name}"

    def via(self, name: str) -> str:
        return f"ssh -F {self.folder}/ssh_config {name}"

    def endpoint(self, name: str) -> str:
        return f"{'https' if self.certificates else 'http'}://{self.addresses[name]}:2379"

    @property
    def endpoints(self) -> list[str]:
        return [self.endpoint(name) for name in self.names]

    def __enter__(self) -> Staging:
        self.folder.mkdir(parents=True, exist_ok=True)
        if self._logins:
            self._make_keys()
        self._add_bridge()
        try:
            if self.certificates is not None:
                make_certificates(self.certificates, "staging", tuple(self.addresses.values()))
            for name in self.names:
                self._add_machine(name)
                self._write_service(name)
            for name in self._logins:
                self._start_sshd(name)
            for name in self.voters:
                self.run(name, "start")
            self.await_service(self.voters)
            for name in self.names[len(self.voters) :]:
                self._add_learner(name)
            for name in self._logins:
                self._await_sshd(name)
        except BaseException:
            self._remove()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._remove()

    def run(self, name: str, action: str) -> int:
        """Do something to a member, as its team would; returns the exit code."""
        command = ["ip", "netns", "exec", self.host(name), self.service(name), action]
        return subprocess.run(command, timeout=DEADLINE_S, check=False).returncode

    def service(self, name: str) -> str:
        return str(self.folder / name / "etcd-service")

    def pid(self, name: str) -> int:
        return int((self.folder / name / "pid").read_text())

    def state(self, name: str) -> str:
        """The state of the process: S, R, T (suspended) …; "" = there is none."""
        try:
            content = Path(f"/proc/{self.pid(name)}/stat").read_text()
        except (OSError, ValueError):  # or it is just being started
            return ""
        return content.rpartition(")")[2].split()[0].strip("ZX")

    def client(self, *names: str) -> EtcdClient:
        endpoints = [self.endpoint(name) for name in names or self.voters]
        return EtcdClient(endpoints, tls=self.tls, login=self.login)

    @property
    def tls(self) -> ClientFiles | None:
        """What a client needs."""
        if self.certificates is None:
            return None
        ca, cert, key = (str(self.certificates / f"{n}") for n in CLIENT_FILES)
        return ClientFiles(cacert=ca, cert=cert, key=key)

    def leader(self) -> str:
        """The name of the leader."""
        for name in self.names:
            try:
                with self.client(name) as client:
                    status = client.status()
            except ClientError:
                continue
            if status.leader == status.header.member_id:
                return name
        return ""

    def await_service(self, names: Sequence[str] = ()) -> None:
        """Wait until members serve, by default all."""

        def serves(name: str) -> bool:
            with suppress(ClientError):
                if name in self.voters:
                    with self.client(name) as client:
                        return bool(client.range(rpc.RangeRequest(key=b"ready")).header.revision)
                with self.client() as voter, EtcdClient([self.endpoint(name)], tls=self.tls) as own:
                    voter.status()
                    own.token = voter.token
                    return bool(own.status().leader)
            return False

        for name in names or self.names:
            wait(partial(serves, name), f"{name} does not serve")

    def target(self, changes: Mapping[str, Mapping[str, Any]] | None = None, **more: Any) -> Path:
        """Write a target file. `changes` are keys of members, by name."""
        members = {
            name: {
                "endpoint": self.endpoint(name),
                "via": self.via(name),
                "sudo": True,
                **{action: f"{self.service(name)} {action}" for action in ACTIONS},
                **(changes or {}).get(name, {}),
            }
            for name in self.names
        }
        path = self.folder / "staging.yaml"
        path.write_text(yaml.safe_dump({"members": members, **more}, sort_keys=False))
        return path

    def end_logins(self) -> None:
        """End all that runs by ssh, except etcd. A remedy would repeat its undo for a while."""
        for name, sshd in zip(self.names, self._sshds, strict=True):
            with suppress(OSError, ValueError):
                kept = os.getsid(self.pid(name)) if self.state(name) else 0
                for pid in self._processes(name):
                    with suppress(ProcessLookupError):
                        if pid != sshd.pid and os.getsid(pid) != kept:
                            os.kill(pid, signal.SIGKILL)

    @contextmanager
    def blocked(self, name: str, peer: str = "") -> Iterator[None]:
        """Cut the link between a member and a peer, by default the machine of the test."""
        route = "blackhole", self.addresses.get(peer, self._gateway)
        _ip("-n", self.host(name), "route", "add", *route)
        try:
            yield
        finally:
            _ip("-n", self.host(name), "route", "delete", *route)

    def plug_in(self, pid: int) -> None:
        """Connect the network namespace of a process to the machines."""
        outer, inside = f"{self._id}xo", ["nsenter", f"--net=/proc/{pid}/ns/net", "ip"]
        _ip("link", "add", outer, "type", "veth", "peer", "name", "eth0", "netns", str(pid))
        _ip("link", "set", outer, "master", self._id, "up")
        subprocess.run([*inside, "addr", "add", f"{self._guest}/28", "dev", "eth0"], check=True)
        subprocess.run([*inside, "link", "set", "eth0", "up"], check=True)

    def _make_keys(self) -> None:
        keys = self.folder / "keys"
        keys.mkdir(parents=True)
        for name in ("host", "client"):
            make = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(keys / name)]
            subprocess.run(make, check=True)
        (keys / "known_hosts").write_text(f"* {(keys / 'host.pub').read_text()}")

    def _add_bridge(self) -> None:
        """Its name holds the number of its network, so no two tests get the same addresses."""
        for number in random.sample(range(4_096), 16):
            self._id = f"cstage{number:04}"
            with suppress(subprocess.CalledProcessError):
                _ip("link", "add", self._id, "type", "bridge")
                break
        else:
            raise AssertionError("no bridge could be made")
        network = ip_network("198.19.0.0/16").network_address + 16 * number
        self.addresses = {name: str(network + 2 + place) for place, name in enumerate(self.names)}
        self._gateway = str(network + 1)
        self._guest = str(network + 14)
        _ip("addr", "add", f"{network + 1}/28", "dev", self._id)
        _ip("link", "set", self._id, "up")

    def _add_machine(self, name: str) -> None:
        host, outer = self.host(name), f"{self._id}{name}o"
        _ip("netns", "add", host)
        _ip("link", "add", outer, "type", "veth", "peer", "name", "eth0", "netns", host)
        _ip("link", "set", outer, "master", self._id)
        _ip("link", "set", outer, "up")
        _ip("-n", host, "addr", "add", f"{self.addresses[name]}/28", "dev", "eth0")
        _ip("-n", host, "link", "set", "eth0", "up")
        _ip("-n", host, "link", "set", "lo", "up")
        (self.folder / name).mkdir()

    def _start_sshd(self, name: str) -> None:
        folder, keys, address = self.folder / name, self.folder / "keys", self.addresses[name]
        shell = shutil.which(LOGIN_SHELLS[self.names.index(name) % len(LOGIN_SHELLS)])
        (folder / "sshd_config").write_text(SSHD.format(address=address, keys=keys))
        (folder / "passwd").write_text(PASSWD.format(shell=shell))
        (folder / "sudoers").write_text(SUDOERS)
        (folder / "sudoers").chmod(0o440)
        with open(self.folder / "ssh_config", "a") as config:
            config.write(SSH.format(name=name, address=address, keys=keys))
        boot = BOOT.format(keys=keys, sshd=shutil.which("sshd", path=SYSTEM_PATH))
        inside = ["ip", "netns", "exec", self.host(name), "unshare", "--mount"]
        self._sshds.append(subprocess.Popen([*inside, "sh", "-c", boot], cwd=folder))

    def _await_sshd(self, name: str) -> None:
        def listens() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex((self.addresses[name], 22)) == 0

        wait(listens, f"the sshd of {name} does not listen")

    def _add_learner(self, name: str) -> None:
        """etcd refuses it until the voters have been connected for five seconds."""

        def added() -> bool:
            with suppress(ClientError), self.client() as client:
                return bool(
                    client.member_add([f"http://{self.addresses[name]}:2380"], learner=True)
                )
            return False

        wait(added, "the learner was not added")
        self.run(name, "start")
        self.await_service([name])

    def _write_service(self, name: str) -> None:
        folder, address = self.folder / name, self.addresses[name]
        first = self.voters if name in self.voters else self.names
        members = ",".join(f"{each}=http://{self.addresses[each]}:2380" for each in first)
        etcd = [
            self._program or find_etcd("").path,
            f"--name={name}",
            f"--data-dir={folder}/data",
            f"--listen-client-urls={self.endpoint(name)}",
            f"--advertise-client-urls={self.endpoint(name)}",
            f"--listen-peer-urls=http://{address}:2380",
            f"--initial-advertise-peer-urls=http://{address}:2380",
            f"--initial-cluster={members}",
            f"--initial-cluster-token={self._id}",
            f"--initial-cluster-state={'new' if name in self.voters else 'existing'}",
            "--log-level=warn",
            "--bcrypt-cost=4",
            *(flag.format(address=address) for flag in self._flags),
        ]
        if self.certificates is not None:
            files = {
                "cert-file": "server.crt",
                "key-file": "server.key",
                "trusted-ca-file": "ca.crt",
            }
            etcd += [f"--{flag}={self.certificates / file}" for flag, file in files.items()]
            etcd.append("--client-cert-auth")
        peers = " ".join(self.addresses[each] for each in self.names if each != name)
        script = folder / "etcd-service"
        script.write_text(SERVICE.format(folder=folder, etcd=" ".join(etcd), peers=peers))
        script.chmod(0o755)

    def _processes(self, name: str) -> list[int]:
        """The processes of a machine that have not ended."""
        listed = subprocess.run(
            ["ip", "netns", "pids", self.host(name)], capture_output=True, text=True, check=False
        )
        return [pid for pid in map(int, listed.stdout.split()) if runs(pid)]

    def _remove(self) -> None:
        for name in self.names:
            # All processes of the machine, because a remedy would start etcd again.
            deadline = time.monotonic() + DEADLINE_S
            while (pids := self._processes(name)) and time.monotonic() < deadline:
                for pid in pids:
                    with suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
                time.sleep(0.01)
            # Connections that are still being closed keep a network for a minute, without cable.
            for words in (
                ("link", "delete", f"{self._id}{name}o"),
                ("netns", "delete", self.host(name)),
            ):
                subprocess.run(["ip", *words], capture_output=True)
        for link in (f"{self._id}xo", self._id):
            subprocess.run(["ip", "link", "delete", link], capture_output=True)
        for sshd in self._sshds:
            sshd.wait(DEADLINE_S)


def wait(true: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not true():
        assert time.monotonic() < deadline, what
        time.sleep(0.05)


def runs(pid: int) -> bool:
    """Whether a process exists, and has not ended."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


def missing_rights() -> str:
    """Why this machine cannot make networks; "" = it can."""
    if os.geteuid() != 0:
        return "only root makes networks"
    needed = ("ip", "ssh", "sshd", "sudo", "pgrep", *LOGIN_SHELLS)
    missing = [name for name in needed if not shutil.which(name, path=SYSTEM_PATH)]
    return f"needs {', '.join(missing)}" if missing else ""


def _ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True, capture_output=True)
