"""The temporary directory and the environment variables that the programs of a search get."""

from __future__ import annotations

import fcntl
import os
import shutil
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import gettempdir, mkdtemp
from typing import Final

from conclave.cluster.directories.removal import remove_tree
from conclave.cluster.host.ownership import SAFE, is_foreign, open_new
from conclave.cluster.settings.config import ClusterConfig, paths_of
from conclave.cluster.settings.variables import CLUSTER_VARIABLES, TLS_VARIABLES

PREFIX: Final = "conclave-explore-"
LOCK: Final = "workspace.lock"
"""Locked while the workspace is open. Contains the search's PID and the directory's name, which
differs in a user's copy."""
OF_CLUSTER: Final = frozenset({*CLUSTER_VARIABLES, *TLS_VARIABLES, "CONCLAVE_ENDPOINTS"})
NO_KUBERNETES: Final = {"KUBERNETES_MASTER": "https://127.0.0.1:0", "KUBERNETES_SERVICE_HOST": ""}
"""With an empty kubeconfig, clients try localhost:8080, or the cluster in which they run."""


class Workspace:
    """`TMPDIR` has the same path in all runs, so that a file can name it as `${TMPDIR}`."""

    def __init__(self, root: Path) -> None:
        self._temporary, self._kubeconfig = root / "run", root / "kubeconfig"
        self._saved = root / "saved"
        self.variables = {
            "TMPDIR": str(self._temporary),
            "KUBECONFIG": str(self._kubeconfig),
            **NO_KUBERNETES,
        }
        self.kubernetes_variables = {
            "TMPDIR": str(self._temporary),
            "KUBECACHEDIR": str(root / "cache"),
        }
        """Instead of `variables`. A control plane sets KUBECONFIG itself."""

    def file_variables(self) -> dict[str, str]:
        """Return what `${NAME}` stands for in a file. The shell's cluster is not among them."""
        kept = {name: text for name, text in os.environ.items() if name not in OF_CLUSTER}
        return kept | self.variables

    def save(self) -> None:
        """Let each later run begin with the files that `TMPDIR` has now."""
        _copy(self._temporary, self._saved)

    def discard_saved(self) -> None:
        """Let the next search begin with an empty `TMPDIR`."""
        remove_tree(self._saved)

    def renew(self) -> None:
        """Remove what the last run has left."""
        remove_tree(self._temporary)
        self._temporary.mkdir(mode=0o700)
        if self._saved.exists():
            _copy(self._saved, self._temporary)
        self._kubeconfig.unlink(missing_ok=True)
        self._kubeconfig.touch(mode=0o600)


@contextmanager
def open_workspace() -> Iterator[Workspace]:
    """Provide a workspace, and delete it at the end. Also delete those of killed searches."""
    for found in Path(gettempdir()).glob(f"{PREFIX}*"):
        with suppress(OSError):  # in use, or not a workspace
            _remove_if_abandoned(found)
    root = Path(mkdtemp(prefix=PREFIX))
    with ExitStack() as exits:
        exits.callback(_remove_workspace, root)
        lock = open_new(root / LOCK)
        exits.callback(os.close, lock)
        with suppress(OSError):  # without a lock, the file stays empty and other searches keep it
            fcntl.flock(lock, fcntl.LOCK_EX)
            os.write(lock, f"{os.getpid()} {root.name}".encode())
        root.chmod(0o711)  # a service may give TMPDIR to another account
        yield Workspace(root)


def _remove_if_abandoned(root: Path) -> None:
    status = root.lstat()
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
        return
    with open(os.open(root / LOCK, os.O_RDWR | SAFE), "rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        pid, _, name = lock.read().partition(b" ")
        if pid.isdigit() and name == os.fsencode(root.name):
            _remove_unstarted_clusters(int(pid))
            _remove_workspace(root)


def _remove_unstarted_clusters(pid: int) -> None:
    """A supervisor removes its own directory, unless the search was killed before it started."""
    paths = paths_of(ClusterConfig(name="explore", ephemeral=True))
    if is_foreign(paths.data.parent):
        return
    for directory in paths.data.parent.glob(f"explore-{pid}-*"):
        log = directory / paths.supervisor_log.name
        with suppress(OSError):
            if {*directory.iterdir()} <= {log}:
                log.unlink(missing_ok=True)
                directory.rmdir()


def _remove_workspace(root: Path) -> None:
    """The lock file goes last, so that the next search finishes an incomplete removal."""
    with suppress(OSError):
        directories = [path for path in root.iterdir() if path.is_dir()]
        for directory in directories:
            remove_tree(directory)
        if not any(directory.exists() for directory in directories):
            remove_tree(root)


def _copy(source: Path, target: Path) -> None:
    with suppress(shutil.Error):  # sockets and pipes are left out
        shutil.copytree(source, target, symlinks=True, dirs_exist_ok=True)
