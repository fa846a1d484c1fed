"""The image's `etcd`: `conclave-etcd` with the defaults of etcd's own image and of Bitnami's.

- The data lies in the user's volume, and the member runs as the owner of that folder.
- Members in other containers of this machine are reached by their names.
- With a root password, the client ports open only when the password is in force.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NoReturn

from conclave.cluster.host.ownership import private_folder
from conclave.tools.etcd import program as etcd
from conclave.tools.etcd.data_directory import DataDirectory
from conclave.tools.etcd.errors import Refused
from conclave.tools.etcd.flag import ParsedFlags, Value
from conclave.tools.etcd.journal import Journal
from conclave.tools.etcd.settings import Settings, build_settings
from conclave.tools.etcd.url import read_url, read_urls, texts
from conclave.tools.image import container
from conclave.tools.image.health import CLIENT_URLS
from conclave.tools.image.variables import Variables, member_variables, read_variables
from conclave.transport.tcp_socket import ANY_ADDRESS

IMPORT = (
    "it stays as it is. To import it: run the former image once more, `etcdctl snapshot save "
    "FILE`, and start with an empty volume, FILE in /init-snapshot, ETCD_START_FROM_SNAPSHOT=yes "
    "and ETCD_INIT_SNAPSHOT_FILENAME=FILE"
)


def main(arguments: Sequence[str], *, for_others: bool = False) -> NoReturn:
    """Run one member.

    Args:
        for_others: listen at all addresses, unless the flags say otherwise.
    """
    journal = Journal([2], "info", "json")
    try:
        variables = read_variables(os.environ)
    except Refused as error:
        sys.exit(etcd.refuse(journal, "failed to verify variables", error))
    etcd.main(arguments, variables.of_etcd, partial(_prepare, variables, for_others, journal))


def _prepare(
    variables: Variables, for_others: bool, journal: Journal, parsed: ParsedFlags
) -> Settings:
    """Return the member's settings, and continue as the owner of its data.

    Raises:
        Refused, OSError: the member must not start.
    """
    directory = _data_directory(parsed, os.environ)
    _set(parsed, "data-dir", str(directory))
    _default_urls(parsed, for_others or variables.of_bitnami or directory == container.BITNAMI_DATA)
    settings = build_settings(parsed, peers_on_network=True)
    if not container.is_in_volume(directory, container.mount_points()):
        facts = {"data-dir": str(directory)}
        journal.write("warn", "the data is in no volume, and ends with the container", facts)
    container.become(*container.owner_of(directory))
    if DataDirectory(directory).is_of_etcd:
        raise Refused(f"{directory} has the data of a real etcd, in another format", IMPORT)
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


def _data_directory(parsed: ParsedFlags, environment: Mapping[str, str]) -> Path:
    """Raises Refused if a new member would hide a cluster that the volume holds."""
    given, name = parsed.text("data-dir"), parsed.text("name")
    directory = container.volume_for(given, name, container.mount_points())
    directory = directory or Path(given or f"{name}.etcd").absolute()
    named = member_variables(environment)
    if named and container.has_cluster() and not os.path.exists(directory):
        raise Refused(
            f"{container.DATA} has a cluster of `conclave up`, and {', '.join(named)} would start "
            "an empty member instead",
            "remove these variables, or use another volume",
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
