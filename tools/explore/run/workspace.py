"""The temporary directory and the environment variables that the programs of a search get."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import mkdtemp
from typing import Final

from conclave.cluster.settings.variables import CLUSTER_VARIABLES, TLS_VARIABLES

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

    def renew(self) -> None:
        """Remove what the last run has left."""
        _remove(self._temporary)
        self._temporary.mkdir(mode=0o700)
        if self._saved.exists():
            _copy(self._saved, self._temporary)
        self._kubeconfig.unlink(missing_ok=True)
        self._kubeconfig.touch(mode=0o600)


@contextmanager
def open_workspace() -> Iterator[Workspace]:
    """Provide a workspace, and delete it at the end."""
    root = Path(mkdtemp(prefix="conclave-explore-"))
    try:
        root.chmod(0o711)  # a service may give TMPDIR to another account
        yield Workspace(root)
    finally:
        _remove(root)


def _copy(source: Path, target: Path) -> None:
    with suppress(shutil.Error):  # sockets and pipes are left out
        shutil.copytree(source, target, symlinks=True, dirs_exist_ok=True)


def _remove(directory: Path) -> None:
    """Programs may leave directories that they have made read-only."""
    if directory.is_symlink():
        directory.unlink()
        return
    for parent, names, _ in os.walk(directory):
        for path in (Path(parent, name) for name in ("", *names)):
            if not path.is_symlink():
                with suppress(OSError):
                    path.chmod(stat.S_IRWXU)
    shutil.rmtree(directory, ignore_errors=True)
