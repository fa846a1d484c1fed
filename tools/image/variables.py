"""Reads the environment variables that users pass to etcd images: etcd's own, and those that
Bitnami's image adds.

If one of Bitnami's variables cannot have its effect, the container does not start. Source:
bitnami/containers, bitnami/etcd/README.md.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import flags_by_variable
from conclave.node.flags.flag_table import FLAGS
from conclave.transport.text_file import BadText, read_text

OF_ETCD = frozenset(flags_by_variable(FLAGS)) - {"ETCD_VERSION"}
SERVED = frozenset(
    {
        "ALLOW_NONE_AUTHENTICATION",
        "ETCD_ROOT_PASSWORD",
        "ETCD_CONF_FILE",
        "ETCD_START_FROM_SNAPSHOT",
        "ETCD_INIT_SNAPSHOTS_DIR",
        "ETCD_INIT_SNAPSHOT_FILENAME",
    }
)
NOT_SERVED = {
    "ETCD_DISASTER_RECOVERY": "start from a snapshot with ETCD_START_FROM_SNAPSHOT",
    "ETCD_ON_K8S": "all members must run on one machine",
    "ETCD_CLUSTER_DOMAIN": "list the members in ETCD_INITIAL_CLUSTER",
}
"""Unsupported variable → advice. Each is refused unless it is empty, `no`, `false` or `0`."""
OF_FILE = "ETCD_CFG_"
"""Bitnami's image writes variables with this prefix into a configuration file."""
KNOWN = OF_ETCD | SERVED | NOT_SERVED.keys()
CONFIG_FILES = ("/opt/bitnami/etcd/conf/etcd.yaml", "/opt/bitnami/etcd/conf/etcd.conf.yml")
OF_PASSWORD = ("ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE", "ALLOW_NONE_AUTHENTICATION")
"""These count even if they are empty: compose makes an unset `${PASSWORD}` an empty value."""
YES = ("yes", "true", "1")
NO = ("", "no", "false", "0")
PROTECTING = re.compile(
    r"ETCD_(ROOT_PASSWORD|(CLIENT_)?(CERT|KEY|CRL)_.*|TRUSTED_CA_FILE|AUTO_TLS|CONF(IG)?_FILE|CFG_.*)"
    r"(_FILE)?"
)
"""Variables that ask for a password or for TLS, or that name settings which may do so."""


@dataclass(frozen=True, slots=True)
class Variables:
    """What the environment asks of a member."""

    of_etcd: dict[str, str]
    """The environment without Bitnami's variables."""
    of_bitnami: bool
    """Whether it was written for Bitnami's image."""
    root_password: str
    allows_no_password: bool
    snapshot: Path | None
    """The data with which a new member begins."""


def member_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the variables that are meant for an etcd.

    Other names with `ETCD_` do not count: Kubernetes sets ETCD_PORT beside a service `etcd`.
    """
    return sorted(
        name
        for name, value in environment.items()
        if name in OF_PASSWORD
        or (value and ({name, name.removesuffix("_FILE")} & KNOWN or name.startswith(OF_FILE)))
    )


def allows_no_password(environment: Mapping[str, str]) -> bool:
    """Return whether the user lets other machines in without a password."""
    return environment.get("ALLOW_NONE_AUTHENTICATION", "").lower() in YES


def protecting_variables(environment: Mapping[str, str]) -> list[str]:
    """Return those of `member_variables` that would keep clients out, or encrypt their traffic."""
    is_allowed = allows_no_password(environment)

    def protects(name: str, value: str) -> bool:
        if name in OF_PASSWORD:
            return not is_allowed or (name != "ALLOW_NONE_AUTHENTICATION" and value != "")
        if name == "ETCD_LISTEN_CLIENT_URLS":
            return "https:" in value
        return bool(PROTECTING.fullmatch(name)) and value.lower() not in NO

    return [name for name in member_variables(environment) if protects(name, environment[name])]


def read_variables(environment: Mapping[str, str]) -> Variables:
    """Separate etcd's variables from Bitnami's, and read Bitnami's.

    Raises:
        Refused: a variable cannot have its effect.
    """
    given = _with_files(environment)
    for name, value in given.items():
        if name in NOT_SERVED and value.lower() not in NO:
            raise Refused(f"{name} is not supported", f"remove it; {NOT_SERVED[name]}")
        if name.startswith(OF_FILE):
            raise Refused(f"{name} is not supported", f"use ETCD_{name.removeprefix(OF_FILE)}")
    password = given.get("ETCD_ROOT_PASSWORD", "")
    asking = [name for name in OF_PASSWORD if name in environment]
    is_allowed = allows_no_password(given)
    if not password and not is_allowed and asking:
        raise Refused(
            f"{asking[0]} is set, but the password for the etcd user 'root' is empty or missing",
            "set ETCD_ROOT_PASSWORD to a non-empty value, or set ALLOW_NONE_AUTHENTICATION=yes",
        )
    of_etcd = {name: value for name, value in given.items() if name not in KNOWN - OF_ETCD}
    mounted = next((path for path in CONFIG_FILES if has_settings(Path(path))), "")
    if config_file := given.get("ETCD_CONF_FILE") or mounted:
        of_etcd.setdefault("ETCD_CONFIG_FILE", config_file)
    return Variables(of_etcd, not SERVED.isdisjoint(given), password, is_allowed, _snapshot(given))


def has_settings(path: Path) -> bool:
    """Return whether a configuration file has more than comments. Compose files mount empty files
    as placeholders, and engines mount a directory for a missing file."""
    try:
        lines = path.read_bytes().splitlines() if path.is_file() else []
    except OSError:
        return True  # reading it as the configuration reports the error
    return any(line.partition(b"#")[0].strip() for line in lines)


def _with_files(environment: Mapping[str, str]) -> dict[str, str]:
    """Replace NAME_FILE by NAME with the content of that file, as for secrets of compose."""
    given = dict(environment)
    for name in sorted(KNOWN):
        variable = f"{name}_FILE"
        if variable not in KNOWN and (path := given.pop(variable, "")):
            try:
                given[name] = read_text(path).rstrip("\n")
            except BadText as error:
                raise Refused(f"failed to read {variable}: {error.message}", error.hint) from error
            except (OSError, ValueError) as error:
                raise Refused(
                    f"failed to read {variable}: {error}",
                    f"mount the file into the container, or correct the path in {variable}",
                ) from error
            if not given[name]:
                raise Refused(
                    f"{variable}: {path} is empty",
                    "write a value to the file, or unset the variable",
                )
    return given


def _snapshot(given: Mapping[str, str]) -> Path | None:
    if given.get("ETCD_START_FROM_SNAPSHOT", "").lower() not in YES:
        return None
    if not (name := given.get("ETCD_INIT_SNAPSHOT_FILENAME")):
        raise Refused(
            "ETCD_START_FROM_SNAPSHOT requires a snapshot file", "set ETCD_INIT_SNAPSHOT_FILENAME"
        )
    return Path(given.get("ETCD_INIT_SNAPSHOTS_DIR") or "/init-snapshot", name)
