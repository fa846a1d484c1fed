"""Reads the old forms of a cluster's directory. The data of every release has to open.

    cluster.json      in format 1, or with a node that is counted twice
    saved/.restore/   committed stores without an intent; saved/.next/ before their commit
    kube/             without a kubeconfig for programs
    elsewhere.json    without the mount point of the directory

Any command may meet them, so nothing here writes. `cluster.entry.old_forms` converts the two
that need more than a reader.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

FORMAT_1_DEFAULTS: Mapping[str, Any] = {"cors": "*", "max_concurrent_streams": 10_000}
"""Format 1 has these as defaults. In a later format, they are the user's choice."""


def stored_settings(document: Mapping[str, Any]) -> dict[str, Any]:
    """The settings in a `cluster.json` of any format."""
    defaults = FORMAT_1_DEFAULTS.items() if document["format"] == 1 else ()
    return dict(each for each in document["config"].items() if each not in defaults)


def counts_a_node_twice(document: Mapping[str, Any]) -> bool:
    """Whether a `cluster.json` has more nodes than members, after overlapping replacements."""
    nodes: int = document["config"].get("nodes", 0)
    return bool(document.get("changed")) and len(document["members"]) < nodes


def restore_without_intent(saved: Path) -> Path:
    """The place of such stores in the directory of saved states."""
    return saved / ".restore"


def existing_kubeconfig(for_programs: Path) -> Path:
    """The kubeconfig for programs, or the user's until the control plane has started again."""
    for_user = for_programs.with_name("kubeconfig")
    return for_user if for_user.exists() and not for_programs.exists() else for_programs


def looks_deleted(directory: Path) -> bool:
    """Whether a directory was deleted, if its mount point is unknown. A mount point without its
    file system is empty."""
    with suppress(OSError):
        return not os.path.lexists(directory) and any(directory.parent.iterdir())
    return False
