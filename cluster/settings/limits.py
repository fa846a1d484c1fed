"""Checks the settings that etcd has as flags (`node.options.settings`).

Standard library only, because the command line imports this module on its fast path.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, fields
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from conclave.cluster.model.errors import BadRequest
from conclave.node.errors import ConfigError
from conclave.node.options.settings import LOOPBACK, SETTINGS, EtcdSettings, flag_of, items_of
from conclave.node.options.token_option import parse as parse_token_option

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

ANY_ORIGIN = "*"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterLimits(EtcdSettings):
    """The settings of every node of a cluster."""

    cors: str = LOOPBACK
    """Comma-separated origins whose web pages may use the nodes over HTTP, besides pages of this
    machine; * = all."""

    def check_limits(self) -> None:
        """Check all values.

        Raises:
            BadRequest: names the flag, the given value and the allowed ones.
        """
        for name, setting in SETTINGS.items():
            value, flag = getattr(self, name), flag_of(name)
            if setting.choices:
                require(
                    value in setting.choices,
                    f"{flag} {value!r}: use {' or '.join(setting.choices)}",
                )
            elif any(setting.bounds):
                lo, hi = setting.bounds
                unit = "ms" if name.endswith("_ms") else ""
                require(
                    lo <= value <= hi or (not value and setting.may_be_off),
                    f"{flag} {value}{unit}: use {lo}{unit} to {hi}{unit}"
                    + (", or 0 for never" if setting.may_be_off else ""),
                )
        for origin in self.origins():
            require(
                origin == ANY_ORIGIN or is_origin(origin),
                f"{flag_of('cors')} {origin!r}: use * or origins like https://host:port",
            )
        try:
            self.retention()
            parse_token_option(self.auth_token)
        except (ValueError, ConfigError) as error:
            raise BadRequest(str(error)) from None

    def origins(self) -> tuple[str, ...]:
        """The origins in `cors`; () = only pages of this machine."""
        return tuple(origin for origin in items_of(self.cors) if origin != LOOPBACK)

    def page_origins(self) -> tuple[str, ...] | None:
        """Origins that may use the nodes besides this machine's; None = all."""
        return None if ANY_ORIGIN in self.origins() else self.origins()


def check_types(settings: DataclassInstance) -> None:
    """Check each field against the type of its default, or if that is None, against its
    annotation. A path becomes text.

    Raises:
        BadRequest: a value has another type.
    """
    for field in fields(settings):
        value, kind = getattr(settings, field.name), type(field.default)
        if kind is str and isinstance(value, os.PathLike):
            object.__setattr__(settings, field.name, os.fspath(value))
        elif field.default is None:
            name = str(field.type).removesuffix(" | None")
            is_valid = value is None or type(value).__name__ == name
            require(is_valid, f"{field.name} must be of type {name}, not {value!r}")
        else:
            require(
                type(value) is kind, f"{field.name} must be of type {kind.__name__}, not {value!r}"
            )


def is_origin(text: str) -> bool:
    """Whether a browser could send this text as a page's origin: scheme, host, optional port."""
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError:
        return False
    host = parts.hostname
    bare = f"{parts.scheme}://{parts.netloc}" == text and "@" not in text
    return parts.scheme in ("http", "https") and bool(host) and bare and port != 0


def require_text(name: str, path: str) -> None:
    """Check that a path is valid UTF-8, because nodes get their configuration in UTF-8.

    Raises:
        BadRequest: it is not.
    """
    try:
        path.encode()
    except UnicodeEncodeError:
        text = f"{name} {path!r} is not valid UTF-8"
        raise BadRequest(text, hint="rename the file, or use a symbolic link to it") from None


def require(condition: bool, message: str, *settings: str) -> None:
    """Check a setting. Name its field in `settings` if the message lacks its option.

    Raises:
        BadRequest: the condition does not hold.
    """
    if not condition:
        raise BadRequest(message, data={"settings": list(settings)} if settings else None)
