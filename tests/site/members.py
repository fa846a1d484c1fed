"""The machines of a site, for the sequences of `tests/sequences/operations/members`.

| source of the configuration | layout                                           |
| flags                       | kubeadm: a static pod                            |
| variables                   | Kubespray: a unit with EnvironmentFile and User  |
| file                        | the same unit, with --config-file                |
"""

import json
from shlex import quote

from tests.sequences.operations.members import steps
from tests.sequences.operations.members.machines import FORCE, Machines, Settings, spelled, written
from tests.sequences.operations.members.plan import Setup, Source
from tests.sequences.operations.shell import WORK, Shell
from tests.site.images import REPOSITORY
from tests.site.layout import PKI, SSH_CONFIG, address_of

MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
STOPPED = "/etc/kubernetes/manifests/.etcd.yaml.stopped"
"""The documented name of the manifest of a stopped member."""


def follow(seed: int, shell: Shell, program: str) -> None:
    steps.follow(seed, shell, program, machines_of, has_static_pods=True)


def machines_of(shell: Shell, setup: Setup) -> Machines:
    return (StaticPods if setup.source == Source.FLAGS else Units)(shell, setup)


class Units(Machines):
    program = "/opt/bin/etcd"
    service = ("Type=notify", "User=etcd", "Restart=always", "RestartSec=10s")

    def __init__(self, shell: Shell, setup: Setup) -> None:
        super().__init__(shell, setup)
        files = {"cacert": "ca.crt", "cert": "operator.crt", "key": "operator.key"}
        self.tls = {key: f"{WORK}/pki/{name}" for key, name in files.items()}

    def create(self) -> None:
        self.shell.require(f"site create {' '.join(map(str, self.setup.members))}")
        for n in self.setup.members if self.setup.has_mounts else ():
            fstab = written("/etc/fstab", f"/srv/disk {self.data_dir(n)} none bind")
            self.shell.require(self.on(n, f"{fstab} && mount --all"))

    def on(self, n: int, line: str) -> str:
        return f"on {n} {quote(line)}"

    def power_off(self, n: int) -> str:
        return f"site off {n}"

    def boot(self, n: int) -> str:
        return f"site boot {n}"

    def url(self, n: int, port: int) -> str:
        return f"https://{address_of(n)}:{port}"

    def path(self, n: int, path: str) -> str:
        return path

    def unit(self, n: int) -> str:
        return "etcd"

    def entry(self, n: int) -> dict[str, object]:
        return {"via": f"ssh -F {SSH_CONFIG} m{n}", "sudo": True, **self.control(n)}

    def install(self, n: int, settings: Settings) -> str:
        tls: Settings = {}
        for prefix, name in (("", "server"), ("peer-", "peer")):
            tls[f"{prefix}cert-file"] = f"{PKI}/{name}.crt"
            tls[f"{prefix}key-file"] = f"{PKI}/{name}.key"
            tls[f"{prefix}trusted-ca-file"] = f"{PKI}/ca.crt"
            tls[f"{prefix}client-cert-auth"] = True
        return super().install(n, settings | tls)


class StaticPods(Units):
    def wal_dir(self, n: int) -> str:
        # The pod has no other volume for it.
        return f"{self.data_dir(n)}/wal" if self.setup.has_wal_dir else super().wal_dir(n)

    def install(self, n: int, settings: Settings) -> str:
        kubernetes = self.shell.query("kubeadm version -o short").output
        release = self.shell.query("etcd --version").output.split()[2]
        flags = [{"name": key, "value": spelled(value)} for key, value in settings.items()]
        node = {
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": address_of(n)},
        }
        cluster = {
            "kind": "ClusterConfiguration",
            "kubernetesVersion": kubernetes,
            "imageRepository": REPOSITORY,
            "etcd": {"local": {"imageTag": f"{release}-0", "extraArgs": flags}},
        }
        head = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
        lines = [
            written(
                "/etc/kubeadm.yaml", json.dumps(head | node), "---", json.dumps(head | cluster)
            ),
            "chown root: /var/lib/etcd",
            "kubeadm init phase etcd local --config /etc/kubeadm.yaml",
            f"mv {MANIFEST} {STOPPED}",
            "systemctl start kubelet",
            *(f"ctr -n k8s.io images import /opt/images/{each}.tar" for each in ("pause", "etcd")),
        ]
        return self.on(n, " && ".join(lines))

    def force(self, n: int) -> str:
        return self._edit_manifest(n, f"s/^\\( *\\)- etcd$/&\\n\\1- --{FORCE}/")

    def unforce(self, n: int) -> str:
        return self._edit_manifest(n, f"/--{FORCE}/d")

    def start(self, n: int) -> str:
        return self.on(n, f"mv {STOPPED} {MANIFEST}")

    def stop(self, n: int) -> str:
        waits = f"while {self.print_pid(n)} > /dev/null; do sleep 0.2; done"
        return self.on(n, f"[ ! -e {MANIFEST} ] || mv {MANIFEST} {STOPPED}; {waits}")

    def print_pid(self, n: int) -> str:
        return "pgrep --oldest --exact etcd"

    def control(self, n: int) -> dict[str, str]:
        return {"static_pod": MANIFEST}

    def _edit_manifest(self, n: int, expression: str) -> str:
        """The kubelet would take the temporary file of `sed -i` for another pod."""
        file = f"$(ls {MANIFEST} {STOPPED} 2> /dev/null)"
        return self.on(n, f"sed {quote(expression)} {file} > /etc/edited && mv /etc/edited {file}")
