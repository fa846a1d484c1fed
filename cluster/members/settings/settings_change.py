"""The intent of a change of settings that no node has worked with yet, in `saved/.settings.json`.

Afterwards `cluster.json` has the settings, and is the only record that the change needs: a new
supervisor starts all nodes with them. Only the holder of `supervisor.lock` writes the file.
"""

from __future__ import annotations

from collections.abc import Mapping
from shlex import quote
from typing import Any

from conclave.atomic_file import sync_path
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.model.errors import Conflict
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths


class SettingsChange:
    """The intent of one cluster.

    Raises:
        Conflict: the file is corrupt.
        OSError: it cannot be read or written.
    """

    def __init__(self, paths: ClusterPaths, config: ClusterConfig) -> None:
        """A field is left out if `config` no longer has its old value: `up` has set it since."""
        self._path = paths.saved / ".settings.json"
        self.settings: Mapping[str, Any] = {}
        """The new values by field; empty = there is no intent."""
        now = config.document()
        try:
            fields = read_json(self._path)["fields"].items()
            self.settings = {name: new for name, (old, new) in fields if now[name] == old}
        except (FileNotFoundError, NotADirectoryError):
            return
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise Conflict(
                f"{self._path}, the record of a change of settings, is corrupt: {error}",
                hint=f"rm {quote(str(self._path))}, then run the command again",
            ) from error
        if not self.settings:
            self.clear()

    def record(self, config: ClusterConfig, settings: Mapping[str, Any]) -> None:
        """Replace the intent. `config` has the old values."""
        old = config.document()
        inner_folder(self._path.parent)
        sync_path(self._path.parent.parent)
        fields = {name: [old[name], new] for name, new in settings.items()}
        write_json(self._path, {"format": 1, "fields": fields})
        self.settings = settings

    def clear(self) -> None:
        """Forget the intent."""
        self.settings = {}
        if self._path.exists():
            self._path.unlink()
            sync_path(self._path.parent)
