"""The rules that etcd applies to its settings after it has parsed them. Pure.

Each function raises `Refused`. Source: etcd server/embed/config.go (Validate).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from conclave.node.flags.errors import Refused
from conclave.node.flags.url import Url

ELECTION_MS_MAX: Final = 50_000
LEVELS: Final = ("debug", "info", "warn", "error", "dpanic", "panic", "fatal")


def check_timeouts(heartbeat_ms: int, election_ms: int) -> None:
    if not heartbeat_ms:
        raise Refused("--heartbeat-interval must be >0 (set to 0ms)")
    if not election_ms:
        raise Refused("--election-timeout must be >0 (set to 0ms)")
    if 5 * heartbeat_ms > election_ms:
        raise Refused(
            f"--election-timeout[{election_ms}ms] should be at least as 5 times as "
            f"--heartbeat-interval[{heartbeat_ms}ms]"
        )
    if election_ms > ELECTION_MS_MAX:
        raise Refused(
            f"--election-timeout[{election_ms}ms] is too long, and should be set less than "
            f"{ELECTION_MS_MAX}ms"
        )


def check_bound(urls: Iterable[Url]) -> None:
    for url in urls:
        if not url.bindable:
            raise Refused(f"expected IP in URL for binding ({url.text})")


def log_level(text: str) -> str:
    """Source: go.uber.org/zap zapcore/level.go (UnmarshalText)."""
    level = text.lower() or "info"
    return one_of("log-level", "warn" if level == "warning" else level, LEVELS)


def one_of(flag: str, value: str, choices: Sequence[str]) -> str:
    if value not in choices:
        raise Refused(f'--{flag} "{value}" is not one of {", ".join(choices)}')
    return value
