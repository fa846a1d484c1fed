"""Parses etcd's option --auth-token: a kind of token, followed by its settings.

    simple
    jwt,sign-method=ES256,priv-key=/etc/keys/private.pem,ttl=10m

Imports only the standard library, because the command line checks the option at startup.
Source: etcd server/auth/store.go (decomposeOpts), options.go.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from conclave.duration import go_duration
from conclave.node.errors import ConfigError

SIMPLE, JWT = "simple", "jwt"
SETTINGS = ("sign-method", "pub-key", "priv-key", "ttl")
PATHS = ("pub-key", "priv-key")
METHODS = frozenset(
    {f"{family}{bits}" for family in ("HS", "RS", "PS", "ES") for bits in (256, 384, 512)}
    | {"EdDSA"}
)
TTL_SECONDS = 300.0


@dataclass(frozen=True, slots=True)
class TokenOption:
    """The kind of token and its settings as text."""

    kind: str
    settings: Mapping[str, str] = field(default_factory=dict)

    @property
    def ttl_seconds(self) -> float:
        """Lifetime of a signed token."""
        try:
            return go_duration(self.settings["ttl"]) if "ttl" in self.settings else TTL_SECONDS
        except ValueError as error:
            raise ConfigError(str(error)) from None

    def within(self, directory: Path) -> TokenOption:
        """A copy with absolute paths of key files; relative ones are below `directory`."""
        settings = {n: str(directory / s) if n in PATHS else s for n, s in self.settings.items()}
        return TokenOption(self.kind, settings)

    def __str__(self) -> str:
        """The option's text."""
        return ",".join([self.kind, *(f"{name}={value}" for name, value in self.settings.items())])


def parse(option: str) -> TokenOption:
    """Parse and check the option.

    Raises:
        ConfigError: the option is invalid.
    """
    kind, *pairs = option.split(",")
    try:
        parsed = TokenOption(kind, _parse_settings(pairs))
        match kind:
            case "simple":
                _refuse_unknown_settings(parsed, ())
            case "jwt":
                _refuse_unknown_settings(parsed, SETTINGS)
                _check_jwt(parsed)
            case _:
                raise ConfigError("must be simple, or jwt followed by its options")
    except ConfigError as error:
        raise ConfigError(f"invalid auth-token {option!r}: {error}") from None
    return parsed


def _parse_settings(pairs: list[str]) -> dict[str, str]:
    settings: dict[str, str] = {}
    for pair in pairs:
        name, _, value = pair.partition("=")
        if not value or "=" in value:
            raise ConfigError(f"expected name=value, got {pair!r}")
        if name in settings:
            raise ConfigError(f"duplicate option {name}")
        settings[name] = value
    return settings


def _refuse_unknown_settings(parsed: TokenOption, allowed: tuple[str, ...]) -> None:
    for name in parsed.settings:
        if name not in allowed:
            raise ConfigError(f"unknown option {name} for {parsed.kind}")


def _check_jwt(parsed: TokenOption) -> None:
    method = parsed.settings.get("sign-method", "")
    if method not in METHODS:
        raise ConfigError(f"sign-method must be one of {', '.join(sorted(METHODS))}")
    keys = PATHS if not method.startswith("HS") else ("priv-key",)
    if not any(name in parsed.settings for name in keys):
        raise ConfigError(f"{method} requires {' or '.join(keys)}")
    if parsed.ttl_seconds <= 0:
        raise ConfigError("ttl must be positive")
