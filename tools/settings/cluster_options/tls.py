"""TLS options of `conclave up`, under etcd's names."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, replace
from typing import Any

import click

from conclave.cluster.settings.tls import PLAIN, ClusterTls, Origin
from conclave.tools.settings.click_types import FILE

FIELDS = frozenset(field.name for field in fields(ClusterTls))


def tls_options() -> list[click.Parameter]:
    """New instances of the options."""
    return [
        click.Option(
            ["--tls/--no-tls", "own"], default=None, help="Enable TLS with generated certificates."
        ),
        click.Option(
            ["--client-cert-auth/--no-client-cert-auth"],
            default=None,
            help="Require client certificates.",
        ),
        click.Option(
            ["--cert-file"], type=FILE, help="Server certificate to use instead of a generated one."
        ),
        click.Option(["--key-file"], type=FILE, help="Private key for --cert-file."),
        click.Option(
            ["--trusted-ca-file"],
            type=FILE,
            help="CA used to verify client certificates. Makes client certificates required.",
        ),
        click.Option(
            ["--client-cert-file"],
            type=FILE,
            help="Client certificate that conclave's own commands use to connect to the cluster.",
        ),
        click.Option(["--client-key-file"], type=FILE, help="Private key for --client-cert-file."),
    ]


def chosen_tls(options: Mapping[str, Any], stored: ClusterTls) -> ClusterTls:
    """The stored TLS settings, changed by the options.

    If the kind of certificates changes (none, generated, files), the stored settings are dropped.
    Otherwise they are kept: a second `up --tls` still requires client certificates.

    Raises:
        BadRequest: the options contradict each other.
    """
    given = {name: options[name] for name in FIELDS if options[name] is not None}
    if given.get("own"):
        origin = Origin.OWN
    elif "cert_file" in given:
        origin = Origin.FILES
    else:
        origin = Origin.PLAIN if "own" in given else stored.origin
    return replace(stored if origin is stored.origin else PLAIN, **given)
