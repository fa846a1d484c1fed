"""The addresses and the paths of a site. A machine is a number N, and its name is mN."""

from pathlib import Path

from tests.sequences.operations.shell import WORK

NETWORK = "192.0.2"
"""Reserved for documentation. The site has no route to any other network."""
OPERATOR = 100
SHARED = WORK / "shared"
"""Each machine has this directory as /opt: `bin`, and `images`."""
SSH_CONFIG = WORK / "ssh/config"
PKI = "/etc/kubernetes/pki/etcd"
"""A machine has `ca.crt` there, and the certificates `server` and `peer`."""


def address_of(n: int) -> str:
    return f"{NETWORK}.{n}"


def root_of(n: int) -> Path:
    return WORK / f"m{n}"


def pid_file_of(n: int) -> Path:
    """It has the ID of the machine's systemd, and exists while that runs."""
    return WORK / f"m{n}.pid"
