"""Finds the ports of this machine that the user has named for a stand-in. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Final

LOCAL_ADDRESS: Final = re.compile(r"(?:localhost|127\.0\.0\.1):(\d{1,5})\b")
PROXY_VARIABLE: Final = re.compile(r"(?i)(npm_config_)?((https?|ftp|grpc|socks|all)_)?proxy")
"""Clients read these variables by convention."""
ABOUT_PROXY: Final = re.compile(r"(?i)proxy|socks")
OF_CLUSTER: Final = ("CONCLAVE_", "ETCDCTL_")


def named_ports(
    command: Sequence[str], environment: Mapping[str, str], own: Collection[str]
) -> dict[int, str | None]:
    """Return each port with the place that names it; None = conclave has set that variable.

    A proxy leads to other machines, and a shell has one for all programs. So the shell's variables
    do not open its port.

    Args:
        own: the variables that the user has set for this program.
    """
    found, proxies = dict[int, str | None](), set[int]()
    for name, value in environment.items():
        if ABOUT_PROXY.search(f"{name}={value}") and name.lower() != "no_proxy":
            proxies |= _ports_in(value)
        elif name.startswith(OF_CLUSTER):
            found |= dict.fromkeys(_ports_in(value))
        else:
            found |= dict.fromkeys(_ports_in(value), f"the variable {name}")
    for port in proxies:
        found.pop(port, None)
    for name in own:
        found |= dict.fromkeys(_ports_in(environment.get(name, "")), f"the variable {name}")
    return found | dict.fromkeys(_ports_in(" ".join(command)), "the command")


def _ports_in(text: str) -> set[int]:
    return set(map(int, LOCAL_ADDRESS.findall(text)))
