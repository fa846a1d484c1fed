"""TLS options of commands that connect to an etcd, under etcdctl's names."""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from conclave.cluster.model.node_choice import endpoints_of
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import option_group
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.own_tap import through_own_tap
from conclave.tools.settings.click_types import FILE

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument
    from conclave.transport.tls import ClientFiles


client_tls_options = option_group(
    click.option("--cacert", type=FILE, help="CA certificate used to verify the servers."),
    click.option("--cert", type=FILE, help="Client TLS certificate."),
    click.option("--key", "key_file", type=FILE, help="Private key for the client certificate."),
)


def client_files(options: Mapping[str, Any], status: StatusDocument | None) -> ClientFiles:
    """The certificate files of the options, else those of the cluster that `status` describes."""
    from conclave.transport.tls import ClientFiles

    known = status["tls"] if status is not None else None
    typed = ClientFiles(
        cacert=options["cacert"] or "", cert=options["cert"] or "", key=options["key_file"] or ""
    )
    if known is None:
        return typed
    shown = typed if typed.cert else ClientFiles(cert=known["cert"] or "", key=known["key"] or "")
    return ClientFiles(cacert=typed.cacert or known["cacert"], cert=shown.cert, key=shown.key)


def destination(
    session: Session, options: Mapping[str, Any]
) -> tuple[list[str], ClientFiles, StatusDocument | None]:
    """Return endpoints, certificates and the chosen cluster's status (None with `--endpoints`)."""
    given = options["endpoints"]
    if given:
        return given.split(","), client_files(options, None), None
    status = through_own_tap(connect(session).status())
    return endpoints_of(status), client_files(options, status), status


def warn_about_byte_order_marks(session: Session, status: StatusDocument) -> None:
    """Warn of certificates that conclave can read and etcdctl cannot."""
    tls = status["tls"]
    for path in () if tls is None else (tls["cacert"], tls["cert"], tls["key"]):
        with suppress(OSError):
            if path and Path(path).read_bytes().startswith(BOM_UTF8):
                label = session.err("warning:", "yellow", "bold")
                text = (
                    "has a byte-order mark, so etcdctl cannot read it: save it as UTF-8 without one"
                )
                session.note(f"{label} {path} {text}")
