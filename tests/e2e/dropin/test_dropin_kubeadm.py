"""`conclave-etcd` as the etcd of kubeadm: its flags and certificates, its join, and a restore.

Each control-plane node is a network namespace and a directory that stands for its root. kubeadm
changes its root to that directory, and has a mount and a network namespace of its own.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
import yaml

from conclave.node.config import IN_POD_VARIABLE
from tests.support import etcdctl
from tests.support.control_plane import SEARCH_PATH, needs
from tests.support.dropin import CONCLAVE, DEADLINE_S, Fixture, Started
from tests.support.etcdutl import etcdutl
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, ONLY_ROOT, needs("kubeadm", "kube-apiserver", "kubectl")]

CONFIG = """
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {address}}}
nodeRegistration: {{name: {name}, criSocket: "unix:///none.sock"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {version}
"""


def program(name: str) -> str:
    return shutil.which(name, path=SEARCH_PATH) or name


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)


class Node:
    """A control-plane node with the files that kubeadm writes."""

    def __init__(self, root: Path, stack: ExitStack, first: Node | None = None) -> None:
        self.root, self.name = root, root.name
        self.host = stack.enter_context(OtherHost("machine"))
        self.peer_url = f"https://{self.host.address}:2380"
        self.pki = root / "etc/kubernetes/pki/etcd"
        self.pki.mkdir(parents=True)
        self._fixture = stack.enter_context(closing(Fixture(root, self.host.command(CONCLAVE))))
        version = self._kubeadm("version", "--output=short").strip()
        config = CONFIG.format(address=self.host.address, name=self.name, version=version)
        (root / "kubeadm.yaml").write_text(config)
        phases = ["certs all", "kubeconfig super-admin", "control-plane apiserver"]
        if first is not None:
            for name in ("ca.crt", "ca.key"):
                shutil.copy(first.pki / name, self.pki)
            phases = ["certs etcd-server", "certs etcd-peer", "certs etcd-healthcheck-client"]
        for phase in (*phases, "etcd local"):
            self._kubeadm("init", "phase", *phase.split(), "--config=/kubeadm.yaml")

    def _kubeadm(self, *words: str) -> str:
        kubeadm = (program("kubeadm"), f"--rootfs={self.root}")
        ran = run("unshare", "--mount", "--net", *kubeadm, *words)
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    def flags_of(self, component: str) -> list[str]:
        """Return the flags in a static pod's manifest, with paths below this node's root."""
        manifest = self.root / f"etc/kubernetes/manifests/{component}.yaml"
        [container] = yaml.safe_load(manifest.read_text())["spec"]["containers"]
        return [flag.replace("=/", f"={self.root}/") for flag in container["command"][1:]]

    def start_etcd(self, *flags: str, **environment: str) -> Started:
        return self._fixture.start(*self.flags_of("etcd"), *flags, **environment)

    def etcdctl(self, *words: str) -> subprocess.CompletedProcess[str]:
        client = self.pki / "healthcheck-client"
        access = [f"--cacert={self.pki}/ca.crt", f"--cert={client}.crt", f"--key={client}.key"]
        endpoint = "--endpoints=https://127.0.0.1:2379"
        return self.host.run(str(etcdctl.BINARY), endpoint, *access, *etcdctl.PATIENT, *words)

    def kubectl(self, *words: str) -> subprocess.CompletedProcess[str]:
        access = f"--kubeconfig={self.root}/etc/kubernetes/super-admin.conf"
        return self.host.run(program("kubectl"), access, f"--cache-dir={self.root}/cache", *words)

    @contextmanager
    def api_server(self) -> Iterator[None]:
        command = self.host.command([program("kube-apiserver"), *self.flags_of("kube-apiserver")])
        with subprocess.Popen(command) as server:
            try:
                until(lambda: server.poll() or not self.kubectl("get", "ns", "default").returncode)
                assert server.poll() is None
                yield
            finally:
                server.kill()

    def pods(self) -> list[str]:
        columns = "--output=custom-columns=:metadata.name,:metadata.uid"
        return self.kubectl("get", "pods", "--no-headers", columns).stdout.splitlines()


def initial_cluster(nodes: list[Node]) -> str:
    return "--initial-cluster=" + ",".join(f"{node.name}={node.peer_url}" for node in nodes)


def join(nodes: list[Node], environment: dict[str, str]) -> Started:
    """Add the last node as kubeadm does: as a learner that is promoted when it has caught up."""
    first, new = nodes[0], nodes[-1]
    added = first.etcdctl("member", "add", new.name, "--learner", f"--peer-urls={new.peer_url}")
    assert added.returncode == 0, added.stderr
    flags = initial_cluster(nodes), "--initial-cluster-state=existing"
    member = new.start_etcd(*flags, **environment).ready()
    until(lambda: not first.etcdctl("member", "promote", added.stdout.split()[1]).returncode)
    return member


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.long)])
def test_kubeadms_etcd_has_the_same_pods_after_a_restore(tmp_path: Path, size: int) -> None:
    environment = {IN_POD_VARIABLE: "1"} if size > 1 else {}
    snapshot = str(tmp_path / "snapshot.db")
    with own_network(), ExitStack() as stack:
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")  # of this namespace
        first = Node(tmp_path / "node1", stack)
        nodes, members = [first], [first.start_etcd(**environment).ready()]
        while len(nodes) < size:
            nodes.append(Node(tmp_path / f"node{len(nodes) + 1}", stack, first))
            members.append(join(nodes, environment))
        with first.api_server():
            first.kubectl("create", "serviceaccount", "default")
            for name in ("web", "db"):
                first.kubectl("run", name, "--image=none")
            pods = first.pods()
            assert len(pods) == 2
            assert nodes[-1].etcdctl("snapshot", "save", snapshot).returncode == 0
            assert first.kubectl("delete", "pod", "web").returncode == 0

        for member in members:
            member.terminate()
        for node in nodes:
            data = node.root / "var/lib/etcd"
            shutil.rmtree(data)
            own = f"--name={node.name}", f"--initial-advertise-peer-urls={node.peer_url}"
            cluster = (*own, initial_cluster(nodes)) if size > 1 else ()
            etcdutl("snapshot", "restore", snapshot, f"--data-dir={data}", *cluster)
        for member in [node.start_etcd(**environment) for node in nodes]:
            member.ready()

        with first.api_server():
            assert first.pods() == pods
        assert first.etcdctl("member", "list").stdout.count("started") == size
