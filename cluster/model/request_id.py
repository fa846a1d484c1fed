"""Ties events to the management request that caused them.

    client       with new_request_id():  ──►  {"id": "5f0c…", "method": "kill", …}
    supervisor   with request_id(id):    ──►  {"type": "node.signalled", "request": "5f0c…", …}

Tasks and timers inherit the ID, and lose it at the end of the block.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar

LENGTH_MAX = 64
_CURRENT: ContextVar[list[str] | None] = ContextVar("request_id", default=None)


def current_request_id() -> str:
    """The ID of the enclosing block; "" = there is none."""
    shared = _CURRENT.get()
    return shared[0] if shared else ""


def new_request_id() -> AbstractContextManager[str]:
    """Set a random ID for a block."""
    return request_id(os.urandom(8).hex())


@contextmanager
def request_id(text: str) -> Iterator[str]:
    """Set the ID for a block; "" = none."""
    shared = [text[:LENGTH_MAX]]
    token = _CURRENT.set(shared)
    try:
        yield shared[0]
    finally:
        shared.clear()
        _CURRENT.reset(token)
