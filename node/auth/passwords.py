"""Hashes passwords and checks them against hashes, in a separate thread.

- **Thread.** bcrypt takes a tenth of a second on purpose, and would block the event loop. It
  releases the interpreter lock. A single thread ensures that many login attempts cannot take all
  processors from the heartbeats. The first password starts it.
- **Length.** bcrypt uses the first 72 bytes of a password. Longer passwords are refused when they
  are set. They are accepted when they are checked, because older releases of etcd stored them. Go's
  bcrypt does the same.

Source: etcd server/etcdserver/v3_server.go (Authenticate, UserAdd, UserChangePassword);
golang.org/x/crypto/bcrypt (GenerateFromPassword, CompareHashAndPassword).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any, TypeVar

import bcrypt

T = TypeVar("T")
Task = tuple[Callable[[], Any], Callable[[Any], None], Callable[[], bool]]
"""The work, the callback for its result, and whether the result is still wanted."""

WAITING_MAX = 4_096
"""Enough for all clients that reconnect after an outage. Cancelled requests cost nothing."""
COST_DEFAULT = 10
COST_MIN, COST_MAX = 4, 31
"""Range of bcrypt's cost. Each step doubles the time."""
PASSWORD_BYTES_MAX = 72
TOO_LONG = f"bcrypt: password length exceeds {PASSWORD_BYTES_MAX} bytes"
"""The text of Go's error, which etcd passes on."""
_PREFIX = b"2a"
"""The version of etcd's hashes."""


def usable_cost(cost: int) -> int:
    """The cost if bcrypt supports it, else the default, as in etcd."""
    return cost if COST_MIN <= cost <= COST_MAX else COST_DEFAULT


def always() -> bool:
    """The default for `wanted`."""
    return True


class PasswordRefused(Exception):
    """The password cannot be hashed."""


def one_thread() -> Executor:
    """The executor outside of tests."""
    return ThreadPoolExecutor(1, "passwords")


class Passwords:
    """A thread for bcrypt, and its queue."""

    def __init__(
        self, cost: int = COST_DEFAULT, make_pool: Callable[[], Executor] = one_thread
    ) -> None:
        """`cost` applies to new hashes. Existing hashes contain their own."""
        self._cost = cost
        self._make_pool = make_pool
        self._pool: Executor | None = None
        self._busy = False
        self._waiting: deque[Task] = deque()

    @property
    def full(self) -> bool:
        """Whether the queue is full. Check it before `hash` and `check`."""
        return len(self._waiting) >= WAITING_MAX

    def hash(
        self,
        password: str,
        done: Callable[[bytes | PasswordRefused], None],
        wanted: Callable[[], bool] = always,
    ) -> None:
        """Hash a password. `done` is called later in the running event loop, unless `wanted()` is
        false by then."""

        def work() -> bytes | PasswordRefused:
            secret = password.encode()
            if len(secret) > PASSWORD_BYTES_MAX:
                return PasswordRefused(TOO_LONG)
            return bcrypt.hashpw(secret, bcrypt.gensalt(self._cost, _PREFIX))

        self._submit(work, done, wanted)

    def check(
        self,
        password: str,
        hashed: bytes,
        done: Callable[[bool], None],
        wanted: Callable[[], bool] = always,
    ) -> None:
        """Compare a password with a hash; an invalid hash never matches. `done` as in `hash`."""

        def work() -> bool:
            try:
                return bcrypt.checkpw(password.encode()[:PASSWORD_BYTES_MAX], hashed)
            except ValueError:
                return False

        self._submit(work, done, wanted)

    def close(self) -> None:
        """Stop without answering."""
        self._waiting.clear()
        if self._pool is not None:
            self._pool.shutdown(wait=True, cancel_futures=True)
            self._pool = None

    def _submit(
        self, work: Callable[[], T], done: Callable[[T], None], wanted: Callable[[], bool]
    ) -> None:
        self._waiting.append((work, done, wanted))
        if not self._busy:
            self._start_next()

    def _start_next(self) -> None:
        """Start the next task that is still wanted."""
        self._busy = False
        while self._waiting:
            work, done, wanted = self._waiting.popleft()
            if wanted():
                self._busy = True
                self._run_in_thread(work, done)
                return

    def _run_in_thread(self, work: Callable[[], T], done: Callable[[T], None]) -> None:
        loop = asyncio.get_running_loop()
        if self._pool is None:
            self._pool = self._make_pool()

        def worked(future: Future[T]) -> None:
            if not future.cancelled():
                with suppress(RuntimeError):  # the event loop has stopped
                    loop.call_soon_threadsafe(finish, future)

        def finish(future: Future[T]) -> None:
            self._start_next()
            done(future.result())

        self._pool.submit(work).add_done_callback(worked)
