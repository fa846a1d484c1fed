"""Three hosts of `Staging` with the certificates and the static pods that kubeadm writes for etcd.

A kubelet needs a container runtime, so this file is also a program that takes its place: it runs
the command of a manifest while the file exists, and starts it again after each exit.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import yaml

from conclave.cluster.engine.binary import release_of
from conclave.node.client.etcd_client import ClientError
from conclave.transport.tls import ClientFiles
from tests.support.control_plane import SEARCH_PATH
from tests.support.staging import DEADLINE_S, Staging, wait

BACKOFF_S = 2.0
PHASES = ("certs etcd-ca", "certs etcd-server", "certs etcd-peer", "certs apiserver-etcd-client")


class KubeadmHosts(Staging):
    """`a` founds the cluster alone, as in `kubeadm init`. The others join it in turn."""

    def __init__(self, folder: Path, program: str) -> None:
        super().__init__(folder, tls=True, program=program)
        self._kubelets: list[subprocess.Popen[bytes]] = []

    @property
    def tls(self) -> ClientFiles:
        files = ("etcd/ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key")
        cacert, cert, key = (str(self.folder / "a/pki" / each) for each in files)
        return ClientFiles(cacert=cacert, cert=cert, key=key)

    def manifest(self, name: str) -> Path:
        return self.folder / name / "manifests/etcd.yaml"

    def target_file(self) -> Path:
        members = {
            name: {
                "endpoint": self.endpoint(name),
                "via": self.via(name),
                "sudo": True,
                "static_pod": str(self.manifest(name)),
                "data_dir": str(self.folder / name / "data"),
            }
            for name in self.names
        }
        tls = {key: getattr(self.tls, key) for key in ("cacert", "cert", "key")}
        path = self.folder / "prod.yaml"
        path.write_text(yaml.safe_dump({"members": members, "tls": tls, "etcd": self._program}))
        return path

    def lose_disk(self, *names: str) -> None:
        """Their kubelets then start them again, with an empty directory."""
        pids = [self.pid(name) for name in names]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        for name in names:
            shutil.rmtree(self.folder / name / "data")
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        for name, pid in zip(names, pids, strict=True):
            wait(lambda name=name, pid=pid: self.pid(name) != pid, f"{name} is not started again")

    def run(self, name: str, action: str) -> int:
        """Only the first start."""

        def is_added() -> bool:
            with suppress(ClientError), self.client("a") as client:
                return bool(client.member_add([self._peer_url(name)], learner=False))
            return False

        assert action == "start"
        if name != "a":
            wait(is_added, f"{name} was not added")
        kubelet = [sys.executable, "-m", __name__, str(self.manifest(name)), self._program]
        inside = ["ip", "netns", "exec", self.host(name)]
        self._kubelets.append(subprocess.Popen([*inside, *kubelet], cwd=Path(__file__).parents[2]))
        self.await_service([name])
        return 0

    def _peer_url(self, name: str) -> str:
        return f"https://{self.addresses[name]}:2380"

    def _write_service(self, name: str) -> None:
        folder = self.folder / name
        joined = self.names[: self.names.index(name) + 1]
        flags = {
            "initial-cluster": ",".join(f"node-{each}={self._peer_url(each)}" for each in joined),
            "initial-cluster-state": "existing",
        }
        if name != "a":
            authority = shutil.ignore_patterns("server.*", "peer.*")
            shutil.copytree(self.folder / "a/pki/etcd", folder / "pki/etcd", ignore=authority)
        etcd = {
            "dataDir": str(folder / "data"),
            "extraArgs": [{"name": k, "value": v} for k, v in flags.items() if name != "a"],
        }
        documents = {
            "InitConfiguration": {
                "localAPIEndpoint": {"advertiseAddress": self.addresses[name]},
                "nodeRegistration": {"name": f"node-{name}", "criSocket": f"unix://{folder}/cri"},
            },
            "ClusterConfiguration": {
                "kubernetesVersion": self._kubeadm(name, "version", "--output=short").strip(),
                "certificatesDir": str(folder / "pki"),
                "etcd": {"local": etcd},
            },
        }
        head = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
        text = yaml.safe_dump_all({**head, "kind": k, **v} for k, v in documents.items())
        (config := folder / "kubeadm.yaml").write_text(text)
        for phase in PHASES:
            self._kubeadm(name, "init", "phase", *phase.split(), f"--config={config}")
        self._kubeadm(name, "init", "phase", "etcd", "local", "--dry-run", f"--config={config}")
        self.manifest(name).parent.mkdir()
        (written,) = (folder / "dry-run").rglob("etcd.yaml")
        # The manifest names the release of kubeadm's image, and another program runs instead.
        text = re.sub(
            r"(image: \S+:)\S+", rf"\g<1>{release_of(self._program).text}-0", written.read_text()
        )
        self.manifest(name).write_text(text)

    def _kubeadm(self, name: str, *words: str) -> str:
        program = shutil.which("kubeadm", path=SEARCH_PATH)
        ran = subprocess.run(
            ["ip", "netns", "exec", self.host(name), program, *words],
            env={**os.environ, "KUBEADM_INIT_DRYRUN_DIR": str(self.folder / name / "dry-run")},
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    def _remove(self) -> None:
        for kubelet in self._kubelets:
            kubelet.kill()
            kubelet.wait()
        super()._remove()


def keep_running(manifest: Path, program: str) -> None:
    folder = manifest.parent.parent
    while True:
        try:
            _, *flags = yaml.safe_load(manifest.read_text())["spec"]["containers"][0]["command"]
        except FileNotFoundError:
            time.sleep(0.1)
            continue
        with open(folder / "log", "ab") as log:
            etcd = subprocess.Popen([program, *flags], stdout=log, stderr=log)
        (folder / "pid.new").write_text(str(etcd.pid))
        (folder / "pid.new").replace(folder / "pid")
        while etcd.poll() is None and manifest.exists():
            time.sleep(0.1)
        etcd.terminate()
        etcd.wait()
        time.sleep(BACKOFF_S if manifest.exists() else 0)


if __name__ == "__main__":
    keep_running(Path(sys.argv[1]), sys.argv[2])
