"""The intents of unfinished membership changes, in `saved/.changes.json`.

A change is recorded before its first step. Only the holder of `supervisor.lock` writes the file.
"""

from __future__ import annotations

from collections.abc import Iterable
from shlex import quote
from typing import Annotated, Literal

import msgspec

from conclave.atomic_file import sync_path
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import again, then
from conclave.cluster.model.names import NAME
from conclave.cluster.settings.config import ClusterPaths


class Change(msgspec.Struct, frozen=True, eq=False):
    """The intended state of one node."""

    command: Literal["add", "remove", "replace"]
    node: Annotated[str, msgspec.Meta(pattern=f"^(?:{NAME.pattern})$")]
    old_id: int = 0
    """The member that leaves; 0 = none."""
    learner: bool = False
    """The new node stays a learner."""

    def __str__(self) -> str:
        return f"{self.command} {self.node}"


class Changes:
    """The unfinished changes. A node's latest change takes the place of its earlier ones.

    Raises:
        Conflict: the file is corrupt.
        OSError: it cannot be read or written.
    """

    def __init__(self, paths: ClusterPaths) -> None:
        self._path = paths.changes
        try:
            self._all = msgspec.convert(read_json(self._path)["changes"], list[Change])
        except (FileNotFoundError, NotADirectoryError):
            self._all = []
        except (ValueError, KeyError, TypeError, msgspec.ValidationError) as error:
            raise Conflict(
                f"{self._path}, the record of an unfinished membership change, is corrupt: {error}",
                hint=then(f"rm {quote(str(self._path))}", again()),
            ) from error

    @property
    def by_node(self) -> dict[str, Change]:
        """The latest change of each node."""
        return {change.node: change for change in self._all}

    def sizes(self, names: Iterable[str]) -> range:
        """The sizes that a cluster with these nodes has before, during and after the changes."""
        others = len({*names} - self.by_node.keys())
        return range(others, others + len(self.by_node) + 1)

    def record(self, change: Change) -> None:
        """Add a change."""
        self._save([*self._all, change])

    def cancel(self, change: Change) -> None:
        """Forget a change that had no effect. The node's previous one applies again."""
        self._save([each for each in self._all if each is not change])

    def finish(self, change: Change) -> None:
        """Forget a complete change, and those whose place it has taken."""
        self._save([each for each in self._all if each.node != change.node])

    def _save(self, changes: list[Change]) -> None:
        inner_folder(self._path.parent)
        if changes:
            sync_path(self._path.parent.parent)
            write_json(self._path, {"format": 1, "changes": msgspec.to_builtins(changes)})
        else:
            self._path.unlink(missing_ok=True)
            sync_path(self._path.parent)
        self._all = changes
