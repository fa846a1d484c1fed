"""The environment variables with which an object store is reached. Pure.

They name the user's *own* credentials, or else settings: the server, the way to it, and the role
that the machine has in any case.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from conclave.cluster.model.location import STORES, is_object_url, split_url

OWN: Final = (
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_SECURITY_TOKEN",
    "AWS_CREDENTIAL_EXPIRATION",
    "AWS_PROFILE",
    "AWS_DEFAULT_PROFILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_SKIP_SIGNATURE",
    "AZURE_STORAGE_KEY",
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_STORAGE_CONNECTION_STRING",
)
PROXIES: Final = ("http_proxy", "https_proxy", "no_proxy")
SHARED: Final = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", *PROXIES, *map(str.upper, PROXIES))
"""Other programs need these too."""
PATH_SUFFIXES: Final = ("_FILE", "_BUNDLE")


def variables_for(location: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Those that matter for a location. A directory has none."""
    if not is_object_url(location):
        return {}
    prefix = STORES[split_url(location).scheme].variable_prefix
    return {k: v for k, v in environment.items() if k.startswith(prefix) or k in SHARED}


def own_credentials(variables: Mapping[str, str]) -> list[str]:
    """The names of those that have or name the user's own credentials."""
    return [name for name in OWN if variables.get(name, "") not in ("", os.devnull)]


def with_absolute_paths(variables: Mapping[str, str], directory: str) -> dict[str, str]:
    """The variables of a command in a directory, for a process in another."""

    def absolute(name: str, value: str) -> str:
        is_relative = name.endswith(PATH_SUFFIXES) and value and not value.startswith("~")
        return os.path.join(directory, value) if is_relative else value

    return {name: absolute(name, value) for name, value in variables.items()}


def renewed(held: Mapping[str, str], given: Mapping[str, str]) -> dict[str, str]:
    """The variables of a supervisor after a command with others.

    Own credentials are replaced as a whole, and only by own credentials. A setting stays unless the
    command has it too, and an empty value removes it.
    """
    source = given if own_credentials(given) else held
    settings = {k: v for k, v in {**held, **given}.items() if v and k not in OWN}
    return settings | {name: source[name] for name in OWN if name in source}
