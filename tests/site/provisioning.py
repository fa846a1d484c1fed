"""Creates the network of a site, the operator's keys, and the files of each machine."""

import os
import shutil
import subprocess
import uuid
from pathlib import Path

from tests.sequences.operations.sandbox import certificates
from tests.sequences.operations.shell import WORK
from tests.site.images import write_image
from tests.site.layout import OPERATOR, PKI, SHARED, SSH_CONFIG, address_of, root_of
from tests.site.requirements import OF_CONTAINERD, OF_KUBERNETES

TEMPLATES = Path(__file__).with_name("etc")
DIRECTORIES = "usr opt proc sys dev run tmp root srv/disk var/log var/lib/etcd var/lib/etcd-wal"
OF_THE_HOST = ("alternatives", "ld.so.cache", "nsswitch.conf", "os-release")
"""The files in /etc that the programs in the host's /usr depend on."""
JOURNAL_UNITS = ("systemd-journald.service", "systemd-journald.socket")
ETCD_UID = 900
VALID_DAYS = 300


def run(line: str) -> str:
    return subprocess.run(line.split(), check=True, stdout=subprocess.PIPE, text=True).stdout


def release_of_etcd() -> str:
    return run("etcd --version").split()[2]


def provision(machines: list[int]) -> None:
    os.chdir(WORK)
    run("ip link add site up type bridge")
    run(f"ip address add {address_of(OPERATOR)}/24 dev site")
    share_programs()
    create_ssh_keys(machines)
    certificates.PKI.mkdir()
    for name in ("ca", "operator"):
        certificates.issue(name, VALID_DAYS)
    for n in machines:
        create_root(n)


def share_programs() -> None:
    for directory in ("bin", "images"):
        (SHARED / directory).mkdir(parents=True)
    for name in ("etcd", "etcdctl", "etcdutl", *OF_CONTAINERD, *OF_KUBERNETES):
        (SHARED / "bin" / name).touch()
        run(f"mount --bind --read-only {shutil.which(name)} {SHARED}/bin/{name}")
    write_image(SHARED / "images/etcd.tar", f"etcd:{release_of_etcd()}-0", SHARED / "bin/etcd")
    write_image(SHARED / "images/pause.tar", "pause:1", Path(shutil.which("sleep")), "infinity")


def create_ssh_keys(machines: list[int]) -> None:
    directory = SSH_CONFIG.parent
    directory.mkdir()
    for name in ("host", "operator"):
        keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / name]
        subprocess.run(keygen, check=True)
    (directory / "known_hosts").write_text(f"* {(directory / 'host.pub').read_text()}")
    lines = [
        "User operator",
        f"IdentityFile {directory}/operator",
        "IdentityAgent none",
        f"UserKnownHostsFile {directory}/known_hosts",
        "KexAlgorithms curve25519-sha256",  # the default costs much more CPU time
        *(f"Host m{n}\n  HostName {address_of(n)}" for n in machines),
    ]
    SSH_CONFIG.write_text("\n".join(lines) + "\n")


def create_root(n: int) -> None:
    root = root_of(n)
    for directory in DIRECTORIES.split():
        (root / directory).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    for link in ("bin", "sbin", "lib", "lib64"):
        (root / link).symlink_to(f"usr/{link}")
    (root / "var/run").symlink_to("/run")
    # The disk is mounted outside of the machine, so it keeps its content without power.
    run(f"mount -t tmpfs -o mode=700 disk {root}/srv/disk")
    for directory in ("srv/disk", "var/lib/etcd", "var/lib/etcd-wal"):
        os.chown(root / directory, ETCD_UID, ETCD_UID)
        (root / directory).chmod(0o700)
    create_etc(n)
    install_certificates(n)


def create_etc(n: int) -> None:
    etc = root_of(n) / "etc"
    # Copies without their modes, because sudo and sshd refuse files that a group may write.
    shutil.copytree(TEMPLATES, etc, copy_function=shutil.copyfile)
    run(f"chmod -R go=rX {etc}")
    run(f"cp -aH {' '.join(f'/etc/{name}' for name in OF_THE_HOST)} {etc}")
    for unit in JOURNAL_UNITS:
        (etc / "systemd/system" / unit).symlink_to(f"/usr/lib/systemd/system/{unit}")
    shutil.copy(SSH_CONFIG.with_name("host"), etc / "ssh/host_key")
    shutil.copy(SSH_CONFIG.with_name("operator.pub"), etc / "ssh/authorized_keys")
    files = {
        "hostname": f"m{n}\n",
        "hosts": f"127.0.0.1 localhost\n{address_of(n)} m{n}\n",
        "machine-id": f"{uuid.uuid4().hex}\n",
        "fstab": "",
        "resolv.conf": "",
    }
    for name, text in files.items():
        (etc / name).write_text(text)


def install_certificates(n: int) -> None:
    pki = Path(f"{root_of(n)}{PKI}")
    pki.mkdir(parents=True)
    shutil.copy(certificates.PKI / "ca.crt", pki)
    certificates.issue(f"m{n}", VALID_DAYS, address_of(n))
    for name in ("server.crt", "server.key", "peer.crt", "peer.key"):
        shutil.copy(certificates.PKI / f"m{n}{Path(name).suffix}", pki / name)
