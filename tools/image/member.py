"""The `etcd` of conclave's container image: `conclave-etcd` with the defaults of etcd's own image
and of Bitnami's.

- The data lies in the user's volume, and the member runs as the owner of that folder.
- Members in other containers of this machine are reached by their names.
- The member listens on loopback, unless it has a password, an address or the permission to do
  without both.
- With a root password, the client ports open only when the password is in force.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NoReturn

from conclave.cluster.host.ownership import private_folder
from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import ParsedFlags, Value, file_of
from conclave.node.flags.flag_table import FLAGS
from conclave.node.flags.url import read_url, read_urls, texts
from conclave.tools.etcd import program as etcd
from conclave.tools.etcd.data_directory import DataDirectory
from conclave.tools.etcd.journal import Journal
from conclave.tools.etcd.settings import Settings, build_settings
from conclave.tools.image import account, container
from conclave.tools.image.health import CLIENT_URLS
from conclave.tools.image.variables import OF_ETCD, Variables, member_variables, read_variables
from conclave.transport.tcp_socket import ANY_ADDRESS

IMPORT = (
    "the data is unchanged. To import it, start the previous image and run `etcdctl snapshot save "
    "FILE`. Then start this image with an empty volume, FILE in /init-snapshot, "
    "ETCD_START_FROM_SNAPSHOT=yes and ETCD_INIT_SNAPSHOT_FILENAME=FILE"
)
CLOSED = "clients outside this container are refused, also at published ports"
HOW_TO_OPEN = (
    "set ETCD_ROOT_PASSWORD. To let anyone who reaches the port read and write, set "
    "ALLOW_NONE_AUTHENTICATION=yes or --listen-client-urls"
)


def main(arguments: Sequence[str]) -> NoReturn:
    """Run one member."""
    journal = Journal([2], "info", "json")
    try:
        variables = read_variables(os.environ)
    except Refused as error:
        sys.exit(etcd.refuse(journal, "failed to verify variables", error))
    etcd.main(arguments, variables.of_etcd, partial(_prepare, arguments, variables, journal))


def _prepare(
    arguments: Sequence[str],
    variables: Variables,
    journal: Journal,
    parsed: ParsedFlags,
) -> Settings:
    """Return the member's settings, and continue as the owner of its data.

    Raises:
        Refused, OSError: the member must not start.
    """
    directory = _data_directory(parsed, os.environ, of_bitnami=variables.of_bitnami)
    _set(parsed, "data-dir", str(directory))
    for_others = bool(variables.root_password) or variables.allows_no_password
    _default_urls(parsed, for_others)
    if "listen-client-urls" not in parsed.set_by_user:
        journal.write("warn", CLOSED, {"hint": HOW_TO_OPEN})
    settings = build_settings(parsed, peers_on_network=True)
    account.become(*account.owner_of(directory), needs=_files(settings, variables))
    _check_data(directory, settings.wal_directory)
    for message, facts in warnings_for(variables, arguments, directory):
        journal.write("warn", message, facts)
    folder = container.private_folder()
    private_folder(folder)
    own = read_url(f"unix://{folder}/client.sock")
    urls = (*settings.client_urls, own)
    (folder / CLIENT_URLS).write_text("\n".join(texts(urls)))
    if variables.root_password:
        from conclave.tools.image.root_user import start_enabling

        start_enabling(own.text, variables.root_password, journal)
    return replace(
        settings,
        client_urls=urls,
        closed_without_users=settings.client_urls if variables.root_password else (),
        snapshot=variables.snapshot,
    )


def _files(settings: Settings, variables: Variables) -> dict[Path, int]:
    """Return the files that a member uses besides its data, each with the access that it needs."""
    tls = settings.tls
    read = (tls.cert_file, tls.key_file, tls.trusted_ca_file, tls.crl_file) if tls else ()
    uses_peer_files = any(url.secure for url in settings.peer_listen_urls)
    peer = settings.peer_tls.paths if uses_peer_files and not settings.peer_tls.self_signed else []
    logs = (Path(each) for each in settings.log_outputs if each.startswith("/"))
    return {Path(each): os.R_OK for each in (*read, *peer, variables.snapshot) if each} | {
        account.existing(each): os.W_OK for each in logs
    }


def _check_data(directory: Path, wal_directory: Path | None) -> None:
    """Raises Refused if a real etcd has run on the directory, or another account owns it."""
    with suppress(PermissionError):
        if DataDirectory(directory).is_of_etcd:
            from conclave.tools.etcd.procedures.etcd_data import EtcdData  # slow to load

            if not EtcdData(directory, wal_directory).is_as_restored():
                raise Refused(f"{directory} contains etcd data in an incompatible format", IMPORT)
    folder = account.existing(directory)
    owner = folder.stat().st_uid
    if owner != os.geteuid() and not os.access(folder, os.W_OK | os.X_OK):
        raise Refused(
            f"{folder} belongs to uid {owner}, and uid {os.geteuid()} cannot write there",
            f"start the container with --user {owner}, or chown this path to uid {os.geteuid()}",
        )


def warnings_for(
    variables: Variables, arguments: Sequence[str], directory: Path
) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield a warning for each setting of the container that may not do what the user expects."""
    if not container.is_in_volume(directory, container.mount_points()):
        yield (
            "data is not on a volume and will be lost when the container is removed",
            {"data-dir": str(directory)},
        )
    is_bitnami_data = directory == container.BITNAMI_DATA
    if is_bitnami_data and Path(variables.of_etcd.get("ETCD_DATA_DIR") or directory) != directory:
        yield "ETCD_DATA_DIR has no effect: the data is in the volume", {"data-dir": str(directory)}
    if is_bitnami_data and not (variables.root_password or variables.allows_no_password):
        yield "ETCD_ROOT_PASSWORD is not set: a new cluster will not require a password", {}
    if file_of(arguments, variables.of_etcd, FLAGS):
        ignored = sorted(OF_ETCD.intersection(variables.of_etcd) - {"ETCD_CONFIG_FILE"})
        if ignored:
            yield (
                "environment variables are ignored when a configuration file is used",
                {"names": " ".join(ignored)},
            )


def _data_directory(
    parsed: ParsedFlags, environment: Mapping[str, str], *, of_bitnami: bool
) -> Path:
    """Raises Refused if a new member would hide a cluster that the volume holds."""
    given, name = parsed.text("data-dir"), parsed.text("name")
    mounts = container.mount_points()
    directory = container.volume_for(given, name, mounts)
    directory = directory or Path(given or f"{name}.etcd").absolute()
    # Bitnami's image ignores ETCD_DATA_DIR. So a compose file may have a stale value, while the
    # data is in Bitnami's volume.
    is_stale = given == environment.get("ETCD_DATA_DIR") and not container.is_in_volume(
        directory, mounts
    )
    if of_bitnami and is_stale and container.is_in_volume(container.BITNAMI_DATA, mounts):
        directory = container.BITNAMI_DATA
    named = member_variables(environment)
    if named and container.has_cluster() and not os.path.exists(directory):
        raise Refused(
            f"{container.DATA} contains a cluster created by `conclave up`, but setting "
            f"{', '.join(named)} would start a new, empty member instead of that cluster",
            "unset these variables to start the existing cluster, or mount another volume for a "
            "new member",
        )
    return directory


def _default_urls(parsed: ParsedFlags, for_others: bool) -> None:
    if for_others and "listen-client-urls" not in parsed.set_by_user:
        _set(parsed, "listen-client-urls", read_urls("http://0.0.0.0:2379"))
    everywhere = [url for url in parsed.urls("listen-client-urls") if url.host in ANY_ADDRESS]
    if everywhere and "advertise-client-urls" not in parsed.set_by_user:
        own = f"{everywhere[0].scheme}://{container.own_address()}:{everywhere[0].port}"
        _set(parsed, "advertise-client-urls", read_urls(own))


def _set(parsed: ParsedFlags, flag: str, value: Value) -> None:
    parsed.values[flag] = value
    parsed.set_by_user.add(flag)
