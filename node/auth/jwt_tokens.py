"""Signed tokens (JWT): a member with the key can verify them without storing them.

    --auth-token=jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=10m

A token contains the user, the revision of users and roles, and an expiry time. A signature cannot
be revoked, so every change of users or roles invalidates all older tokens. A member with only a
public key verifies tokens but cannot issue them. HS methods have a single key, the private one.
Verified tokens are cached, because checking a signature costs more than a put.

Loaded only if configured. Source: etcd server/auth/jwt.go, options.go.
"""

from __future__ import annotations

import time
from collections import OrderedDict
from collections.abc import Callable
from pathlib import Path
from typing import Any

import jwt
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import load_pem_private_key, load_pem_public_key
from cryptography.x509 import load_pem_x509_certificate

from conclave.node.auth.tokens import CannotSign, Tokens
from conclave.node.errors import ConfigError
from conclave.node.machine.envelope import Credential
from conclave.node.options.token_option import TokenOption

VERIFIED_MAX = 4_096
CURVES = {"ES256": "secp256r1", "ES384": "secp384r1", "ES512": "secp521r1"}
PRIVATE = {
    "RS": rsa.RSAPrivateKey,
    "PS": rsa.RSAPrivateKey,
    "ES": ec.EllipticCurvePrivateKey,
    "Ed": ed25519.Ed25519PrivateKey,
}
PUBLIC = {
    "RS": rsa.RSAPublicKey,
    "PS": rsa.RSAPublicKey,
    "ES": ec.EllipticCurvePublicKey,
    "Ed": ed25519.Ed25519PublicKey,
}
_CHECKS: Any = {f"verify_{claim}": False for claim in ("exp", "aud", "iat", "iss", "sub", "jti")}
"""`exp` is compared here, with the injected clock. etcd ignores the other claims, which other
programs may fill freely; PyJWT requires text in `sub` and `jti` since 2.10."""


class JwtTokens(Tokens):
    """Tokens with one signing method and one key pair. They do not depend on log entries."""

    simple = False

    def __init__(self, option: TokenOption, clock: Callable[[], float] = time.time) -> None:
        """Read the keys. `clock` is the time of day, because expiry times are shared with other
        members and programs.

        Raises:
            ConfigError: a key cannot be read, or does not fit the method.
        """
        self._method = option.settings["sign-method"]
        self._ttl_seconds = option.ttl_seconds
        self._clock = clock
        self._private, self._public = _load_keys(option)
        self._verified: OrderedDict[str, tuple[Credential, float]] = OrderedDict()

    def find(self, token: str, revision: int) -> Credential | None:
        """The token's user and revision; None = invalid or expired."""
        known = self._verified.get(token) or self._verify(token)
        if known is None:
            return None
        credential, end = known
        return credential if self._clock() < end else None

    def sign(self, name: str, revision: int) -> str:
        """A token for a user.

        Raises:
            CannotSign: there is no private key.
        """
        if self._private is None:
            raise CannotSign
        end = int(self._clock() + self._ttl_seconds)
        claims = {"username": name, "revision": revision, "exp": end}
        return jwt.encode(claims, self._private, self._method)

    def _verify(self, token: str) -> tuple[Credential, float] | None:
        try:
            claims = jwt.decode(token, self._public, [self._method], options=_CHECKS)
        except (jwt.PyJWTError, ValueError):
            return None
        match claims:
            case {"username": str(name), "revision": int() | float() as revision} if name:
                end = claims.get("exp", float("inf"))
            case _:
                return None
        if not isinstance(end, int | float) or not 0 <= revision < 1 << 63:
            return None
        known = self._verified[token] = Credential(name, int(revision)), end
        if len(self._verified) > VERIFIED_MAX:
            self._verified.popitem(last=False)
        return known


def _load_keys(option: TokenOption) -> tuple[Any, Any]:
    """The signing key (None = it cannot sign) and the verifying key.

    Raises:
        ConfigError: see `JwtTokens`.
    """
    method = option.settings["sign-method"]
    family = method[:2]
    private_path = option.settings.get("priv-key", "")
    public_path = option.settings.get("pub-key", "")
    if family == "HS":
        secret = _read(private_path)
        if not secret:
            raise ConfigError(f"key file {private_path} is empty, so anyone could sign tokens")
        return secret, secret
    private = public = None
    if private_path:
        private = _load_key(private_path, lambda pem: load_pem_private_key(pem, None))
        _require_kind(private, PRIVATE[family], private_path, method)
    if public_path:
        public = _load_key(public_path, _public_key)
        _require_kind(public, PUBLIC[family], public_path, method)
    if private is not None:
        if public is not None and private.public_key() != public:
            raise ConfigError(f"{public_path} is not the public key of {private_path}")
        public = private.public_key()
    return private, public


def _require_kind(key: Any, kind: Any, path: str, method: str) -> None:
    curve = CURVES.get(method)
    if not isinstance(key, kind) or (curve is not None and key.curve.name != curve):
        raise ConfigError(f"{path} does not contain a key for {method}")


def _public_key(pem: bytes) -> Any:
    if b"BEGIN CERTIFICATE" in pem:
        return load_pem_x509_certificate(pem).public_key()
    return load_pem_public_key(pem)


def _load_key(path: str, parse: Callable[[bytes], Any]) -> Any:
    try:
        return parse(_read(path))
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        text = f"{path} does not contain a usable key (PEM, saved as UTF-8): {error}"
        raise ConfigError(text) from error


def _read(path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise ConfigError(f"cannot read key file {path}: {error.strerror}") from error
