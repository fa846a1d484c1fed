"""Parsing of the option --auth-token."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.node.errors import ConfigError
from conclave.node.options.token_option import TokenOption, parse


@pytest.mark.parametrize(
    ("option", "parsed", "ttl"),
    [
        ("simple", TokenOption("simple"), 300),
        (
            "jwt,sign-method=HS256,priv-key=/k",
            TokenOption("jwt", {"sign-method": "HS256", "priv-key": "/k"}),
            300,
        ),
        (
            "jwt,pub-key=/p,sign-method=EdDSA,ttl=1h30m",
            TokenOption("jwt", {"pub-key": "/p", "sign-method": "EdDSA", "ttl": "1h30m"}),
            5_400,
        ),
    ],
)
def test_option_is_read_and_written(option: str, parsed: TokenOption, ttl: float) -> None:
    assert parse(option) == parsed
    assert str(parsed) == option
    assert parsed.ttl_seconds == ttl


@pytest.mark.parametrize(
    ("option", "complaint"),
    [
        ("", "must be simple, or jwt"),
        ("complex", "must be simple, or jwt"),
        ("simple,ttl=5m", "unknown option ttl for simple"),
        ("jwt", "sign-method must be one of ES256, ES384"),
        ("jwt,sign-method=none", "sign-method must be one of"),
        ("jwt,sign-method=RS256", "RS256 requires pub-key or priv-key"),
        ("jwt,sign-method=HS256,pub-key=/p", "HS256 requires priv-key"),
        ("jwt,sign-method=HS256,priv-key=/k,colour=red", "unknown option colour for jwt"),
        ("jwt,sign-method=HS256,priv-key=/k,priv-key=/l", "duplicate option priv-key"),
        ("jwt,sign-method", "expected name=value, got 'sign-method'"),
        ("jwt,sign-method=HS256,priv-key=/k,ttl=5", "invalid duration '5'"),
        ("jwt,sign-method=HS256,priv-key=/k,ttl=0s", "ttl must be positive"),
        ("jwt,sign-method=HS256,priv-key=/k,ttl=-5m", "ttl must be positive"),
    ],
)
def test_invalid_option_is_refused(option: str, complaint: str) -> None:
    with pytest.raises(ConfigError, match=complaint) as refused:
        parse(option)

    assert repr(option) in str(refused.value)


def test_key_files_are_found_where_the_option_was_written() -> None:
    option = "jwt,sign-method=ES256,priv-key=keys/p.pem,pub-key=/etc/p.pub,ttl=1m"

    absolute = parse(option).within(Path("/home/me"))

    assert str(absolute) == (
        "jwt,sign-method=ES256,priv-key=/home/me/keys/p.pem,pub-key=/etc/p.pub,ttl=1m"
    )
