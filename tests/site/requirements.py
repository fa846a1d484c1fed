"""What a site needs from its host."""

import os
import shutil
from pathlib import Path

from tests.site.cgroups import own_cgroup

CONTAINERD = Path(__file__).parents[2] / ".cache/containerd/usr/bin"
PACKAGES = {
    "systemd": "/usr/lib/systemd/systemd",
    "openssh-server": "/usr/sbin/sshd",
    "openssh-client": "ssh",
    "sudo": "/usr/bin/sudo",
    "runc": "/usr/sbin/runc",
    "iproute2": "ip",
    "procps": "/usr/bin/pgrep",
}
"""Debian's packages, each with one of its programs. The machines share the host's /usr."""
OF_CONTAINERD = ("containerd", "containerd-shim-runc-v2", "ctr")
OF_KUBERNETES = ("kubeadm", "kubelet")


def search_path() -> str:
    named = [os.path.abspath(os.environ["KUBE_BIN"])] if "KUBE_BIN" in os.environ else []
    return ":".join([*named, os.environ["PATH"], "/usr/sbin", str(CONTAINERD)])


def is_installed(*programs: str) -> bool:
    return all(shutil.which(program, path=search_path()) for program in programs)


def unmet_requirements() -> str | None:
    """A message that says what to install; None = a site can run."""
    lines = []
    cgroup = own_cgroup()
    if os.geteuid() != 0:
        lines.append("root, because its machines have several accounts: use sudo")
    elif cgroup is None or not os.access(cgroup, os.W_OK):
        lines.append("a writable hierarchy of cgroup v2: use a virtual machine, not a container")
    if packages := [name for name, program in PACKAGES.items() if not is_installed(program)]:
        lines.append(f"further programs: apt-get install {' '.join(packages)}")
    if not is_installed(*OF_CONTAINERD):
        lines.append("containerd: make .cache/containerd")
    if not is_installed(*OF_KUBERNETES):
        lines.append("kubeadm and kubelet: put them on PATH, or name their directory in KUBE_BIN")
    return "\n".join(f"a site needs {line}" for line in lines) or None
