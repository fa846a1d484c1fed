"""Classifies the key of a value. A value is secret unless its key is known to be public."""

from __future__ import annotations

import re
from typing import Final

SECRET_NAME: Final = re.compile("AUTH|CRED|KEY|PASS|PRIVATE|PW|SALT|SECRET|TOKEN", re.IGNORECASE)
"""A key whose value may be a secret: `DB_PASS`, but also `SECRET_NAME` and `KEY_PREFIX`."""
CREDENTIAL_NAME: Final = re.compile(
    r"(?:PASSW(?:OR)?D|PASSPHRASE|(?<![A-Z])PASS|TOKEN|SECRET|(?:API|ACCESS|PRIVATE|SECRET).?KEY)$",
    re.IGNORECASE,
)
"""A key whose value is certainly a secret, even in the environment: `GITHUB_TOKEN`, `API_KEY`."""
PASSWORD_KEY: Final = re.compile(
    rf"{CREDENTIAL_NAME.pattern}|PASSW(?:OR)?D"
    r"|(?:(?<!BY)PASS|PWD?|(?<!O)AUTH|CREDENTIALS?|(?<![A-Z])PIN)\d*$",
    re.IGNORECASE,
)
"""A key that marks a password within a secret: `auth`, `pin2`. There, `PWD` is not a directory."""
PUBLIC_KEY: Final = re.compile(
    "(?:USER|NAME|NAMESPACE|HOST|SERVER|ADDRESS|PORT|DATABASE|(?<![A-Z])DB|SCHEMA|SCHEME|PROTOCOL"
    "|DRIVER|PROVIDER|REGION|BUCKET|TYPE|KIND|VERSION|MODE|LEVEL|FORMAT|METHOD|MECHANISM|ENABLED"
    "|FILE|PATH|DIR)S?$",
    re.IGNORECASE,
)
"""A key whose value is public: `DB_HOST`, `username`."""
PUBLIC_SETTING: Final = re.compile(r"(?:FILE|PATH|NAME|TYPE|LENGTH|ENCRYPTION)$", re.IGNORECASE)
"""A key that only describes a password, as `password_file` does."""
SWITCHES: Final = frozenset({"", "true", "false", "yes", "no", "on", "off", "none", "null"})


def is_password(key: str, value: str) -> bool:
    """Whether a value is a password, however weak. `auth: true` has none."""
    is_marked = PASSWORD_KEY.search(key) and not PUBLIC_SETTING.search(key)
    return bool(is_marked) and value.strip().lower() not in SWITCHES


def is_public(key: str) -> bool:
    """Whether a key names a user, a host or a similar setting."""
    return bool(PUBLIC_KEY.search(key)) and not SECRET_NAME.search(key)
