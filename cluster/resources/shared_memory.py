"""The supervisor's shared memory, as memfds: each node's status page, and the list of faults.

A memfd has no name, so nothing stays in /dev/shm after a crash. Other processes open it as
/proc/<supervisor>/fd/<n>. Its memory is reserved at creation, so that a lack of memory is an error
here, and not a later SIGBUS in a node.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from conclave import syscalls
from conclave.cluster.model.errors import StartFailed

Create = Callable[[int], None]
"""Format a new memfd, given its descriptor."""


class SharedMemory:
    """Memfds by (node, kind). They exist until `close` or the supervisor's end."""

    def __init__(self) -> None:
        self._descriptors: dict[tuple[str, str], int] = {}

    def create(self, node: str, kind: str, create: Create) -> str:
        """Create a memfd; returns the path by which other processes open it.

        Raises:
            StartFailed: not enough memory.
        """
        descriptor = syscalls.memfd_create(
            f"conclave-{node}-{kind}", syscalls.MFD_CLOEXEC | syscalls.MFD_ALLOW_SEALING
        )
        try:
            create(descriptor)
        except OSError as error:
            os.close(descriptor)
            raise StartFailed(
                f"failed to allocate shared memory for {node}'s {kind}: {error.strerror}"
            ) from error
        self._descriptors[node, kind] = descriptor
        return self.path(node, kind)

    def drop(self, node: str) -> None:
        """Close the memfds of a node."""
        for key in [key for key in self._descriptors if key[0] == node]:
            os.close(self._descriptors.pop(key))

    def path(self, node: str, kind: str) -> str:
        """The path of a memfd for other processes of this user."""
        return f"/proc/{os.getpid()}/fd/{self._descriptors[node, kind]}"

    def close(self) -> None:
        """Close all memfds. The kernel frees the memory when no process maps it any more."""
        for descriptor in self._descriptors.values():
            os.close(descriptor)
        self._descriptors.clear()
