"""The flags that restrict access, and the checks that none of them is lost. Pure.

etcd ignores a misspelt variable, the flags beside a configuration file, and certificate rules
without a TLS listener. It then serves clients that the user has meant to keep out. `conclave-etcd`
refuses to start instead.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import (
    PREFIX,
    ParsedFlags,
    flags_by_variable,
    read,
    read_command_line,
    variable_of,
)
from conclave.node.flags.flag_table import FLAGS
from conclave.spelling import meant, parts_of

CLIENT_RULES: Final = ("client-cert-allowed-cn", "client-cert-allowed-hostname", "client-crl-file")
PEER_RULES: Final = ("peer-cert-allowed-cn", "peer-cert-allowed-hostname", "peer-crl-file")
"""Both judge a certificate after its signature has been verified."""
OF_CLIENTS: Final = ("client-cert-auth", "trusted-ca-file", *CLIENT_RULES)
OF_PEERS: Final = ("peer-client-cert-auth", "peer-trusted-ca-file", *PEER_RULES)
SHARED_TLS: Final = ("cipher-suites", "tls-min-version", "tls-max-version")
"""Flags for the TLS of both clients and peers."""
RESTRICTIONS: Final = (*OF_CLIENTS, *OF_PEERS, *SHARED_TLS, "host-whitelist", "enable-grpc-gateway")
ROOT_PASSWORD: Final = ("ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE")
WORDS: Final = re.compile(
    r"allowed|crl|white.?list|cipher|cert.?auth|tls.?(info|min|max)", re.IGNORECASE
)
"""Parts of names that only restrictions have. etcd's file also accepts `ClientTLSInfo`."""


def require_unset(parsed: ParsedFlags, flags: Collection[str], reason: str, hint: str) -> None:
    """Raises Refused if one of these flags is set, which `reason` would leave without effect."""
    if given := ", ".join(f"--{flag}" for flag in flags if parsed.values[flag]):
        raise Refused(f"{given} would have no effect, because {reason}", hint)


def check_spelling(environment: Mapping[str, str]) -> None:
    """Raises Refused if a variable is a misspelt restriction."""
    known = flags_by_variable(FLAGS)
    for prefix in (PREFIX, f"{PREFIX}PEER_"):  # etcd 3.3 required certificates with this variable
        old, new = f"{prefix}CA_FILE", f"{prefix}TRUSTED_CA_FILE"
        if all(map(environment.get, (old, f"{prefix}CERT_FILE"))) and not environment.get(new):
            raise unknown(f"unrecognized environment variable {old}", new)
    for variable, value in environment.items():
        if not value or not variable.startswith(PREFIX) or variable in known:
            continue
        if variable in ROOT_PASSWORD:
            hint = "unset it; add the users with etcdctl, and run etcdctl auth enable"
            raise Refused(f"{variable} works only in conclave's container image", hint)
        near = misspelt(variable, [*map(variable_of, RESTRICTIONS), *ROOT_PASSWORD])
        # Clients have variables with shorter names, such as ETCD_HOST.
        if WORDS.search(variable) or (near and not near.startswith(variable)):
            raise unknown(f"unrecognized environment variable {variable}", near)


def misspelt(name: str, known: Collection[str]) -> str:
    """Return the one of `known` that `name` misspells or abbreviates; "" = none.

    A match prevents the start, so each word has to be close by itself. As a whole, a client's
    `ETCD_CLIENT_CERT_FILE` is close to `ETCD_CLIENT_CRL_FILE`.
    """
    typed = parts_of(name)
    for each in known:
        words = parts_of(each)
        close = (
            mine == word or meant(mine, [word]) for mine, word in zip(typed, words, strict=True)
        )
        if "".join(typed) == "".join(words) or (len(typed) == len(words) and all(close)):
            return each
    longer = [each for each in known if "-".join(parts_of(each)).startswith("-".join(typed))]
    return longer[0] if len(longer) == 1 and len(name) >= 3 else ""


def unknown(what: str, near: str) -> Refused:
    """Return the error for a name that looks like a restriction; `near` = the likely one, or ""."""
    return Refused(
        f"{what}; did you mean {near}?" if near else what,
        "correct or remove it; it is not ignored, because it may be meant to restrict access",
    )


def check_beside_file(
    arguments: Sequence[str], environment: Mapping[str, str], of_file: ParsedFlags
) -> None:
    """Raises Refused if a flag or a variable has a restriction that the configuration file, which
    replaces them, does not have."""
    variables = {name: environment.get(name, "") for name in map(variable_of, RESTRICTIONS)}
    of_variables, of_flags = read([], variables, FLAGS), read_command_line(arguments, FLAGS)
    defaults = read([], {}, FLAGS)
    for flag in RESTRICTIONS:
        harmless = ("", defaults.values[flag], of_file.values[flag])
        for name, given in ((f"--{flag}", of_flags), (variable_of(flag), of_variables)):
            if given.values.get(flag, "") not in harmless:
                raise Refused(
                    f"{name} would have no effect, because a configuration file replaces all "
                    "flags and variables",
                    "move the setting into the file",
                )
