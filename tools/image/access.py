"""Decides whether a whole cluster in the image serves other machines without a password.

`conclave up` remembers `--open-to-network`. In the image, the choice lasts for one start, because a
volume must not open the next container.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from itertools import pairwise

from conclave.tools.image.variables import allows_no_password

OPEN, CLOSED = "--open-to-network", "--no-open-to-network"
NOTE = """\
note: without a password, clients outside this container are refused, also at published ports
  next: to let anyone who reaches the ports read and write, add to the container's command:
          --listen 0.0.0.0 --open-to-network
        or run one member, with a new volume, no command, and one of these variables:
          ETCD_ROOT_PASSWORD=PASSWORD, ALLOW_NONE_AUTHENTICATION=yes
"""


def is_open(options: Sequence[str], environment: Mapping[str, str]) -> bool:
    """Return whether `up` with these options serves other machines without a password."""
    switches = [word for word in options if word in (OPEN, CLOSED)]
    return switches[-1] == OPEN if switches else allows_no_password(environment)


def names_address(options: Sequence[str]) -> bool:
    """Return whether `--listen` has an address that other machines can reach."""
    from conclave.cluster.settings.reach import is_address

    words = [part for word in options for part in word.split("=", 1)]
    listed = ",".join(value for name, value in pairwise(words) if name == "--listen")
    addresses = filter(is_address, map(str.strip, listed.split(",")))
    return any(not ip_address(each).is_loopback for each in addresses)


def choose_for_this_start(command: str) -> None:
    """Override what the volume remembers, unless a cluster is running. An option of `command`
    takes precedence over the variable."""
    if not _is_running():
        choice = str(allows_no_password(os.environ))
        os.environ.setdefault(f"CONCLAVE_{command.upper()}_OPEN_TO_NETWORK", choice)


def _is_running() -> bool:
    from conclave.cluster.directories.known_clusters import known_clusters
    from conclave.cluster.model.errors import ClusterError

    try:
        return any(known.state == "running" for known in known_clusters())
    except (OSError, ClusterError):  # the command explains what is wrong with the volume
        return False
