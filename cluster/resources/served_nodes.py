"""Stores which nodes have ever served, outside of the nodes' own directories.

A member that has served has voted and acknowledged writes. If its directory were lost and it
started empty under the same ID, it could vote twice. So a node accepts an empty directory only
until it has served once.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from conclave.atomic_file import sync_path
from conclave.cluster.host.event import EventLog
from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.model.document import Event
from conclave.cluster.model.errors import Conflict
from conclave.cluster.settings.config import ClusterPaths


class ServedNodes:
    """`started.json`, updated when a node serves for the first time.

    Raises:
        Conflict: the file is damaged.
    """

    def __init__(self, path: Path, events: EventLog | None) -> None:
        """Without `events`, nothing is recorded."""
        self._path = path
        self._served = read_served(path)
        if events is not None:
            events.follow(self._on_event)

    def has_served(self, node: str) -> bool:
        """Whether a node has ever served."""
        return node in self._served

    def forget(self, node: str) -> None:
        """Forget that a node has served, when its name becomes free for another member."""
        if node in self._served:
            self._save(self._served - {node})
            self._served.discard(node)

    def _on_event(self, event: Event) -> None:
        if event["type"] == "node.serving" and event["node"] not in self._served:
            self._served.add(event["node"])
            self._save(self._served)

    def _save(self, served: set[str]) -> None:
        write_json(self._path, {"served": sorted(served)})


def create_record(paths: ClusterPaths, nodes: Sequence[str]) -> None:
    """Write `started.json` if it is missing. This happens before the first node starts, so a
    store means that the file was lost. Any node may then have served."""
    if not paths.started.exists():
        has_run = any(paths.database(node).exists() for node in nodes)
        for parent in paths.data.resolve().parents:  # the path to the stores may be new too
            with suppress(OSError):  # not readable, so conclave has not created it
                sync_path(parent)
        write_json(paths.started, {"served": list(nodes) if has_run else []})


def read_served(path: Path) -> set[str]:
    """The nodes in `started.json`.

    Raises:
        Conflict: the file is damaged.
    """
    try:
        return _names(read_json(path)["served"])
    except FileNotFoundError:
        return set()
    except (ValueError, KeyError, TypeError) as error:
        raise Conflict(
            f"{path} is corrupt: {error}",
            hint='write {"served": ["n1", …]} with every node that has run',
        ) from error


def _names(served: object) -> set[str]:
    """Check a list of names. A single string would be split into letters.

    Raises:
        TypeError: it is no list of strings.
    """
    if not isinstance(served, list) or not all(isinstance(name, str) for name in served):
        raise TypeError("'served' must be a list of names")
    return set(served)
