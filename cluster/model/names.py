"""Valid names of clusters, services and nodes."""

from __future__ import annotations

import re

NODES_MAX = 16
"""A node's status page has this many slots. It is also more than one host can use."""

NAME = re.compile(r"[a-z0-9][a-z0-9_-]{0,31}")
"""Of a cluster or a service."""
NODE_NAME = re.compile(r"n[1-9][0-9]{0,3}")


def node_number(name: str) -> int:
    """3 for n3; 0 for members that others run, which have names of their own."""
    return int(name.removeprefix("n")) if NODE_NAME.fullmatch(name) else 0
