"""The secret key of the digests of writes and Secrets. Without it, no guess can be tested.

It exists only in memory. A launcher passes its key to each supervisor, and the proxy inherits it.
So digests are comparable between the clusters of one program, such as those of a search.
"""

from __future__ import annotations

import os
from typing import Final

_key: Final = bytearray(os.urandom(32))


def digest_key() -> bytes:
    """Return the key of this process."""
    return bytes(_key)


def adopt_digest_key(key: bytes) -> None:
    """Use the launcher's key in this process, and in those that it forks from now on."""
    _key[:] = key
