"""The options that say how to reach an external etcd."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.command import option_group
from conclave.tools.cli.options.user_options import user_options
from conclave.tools.settings.click_types import PathType

FILE = PathType(exists=True, dir_okay=False)
"""Symbolic links are kept, because renewals of certificates replace their targets."""

external_options = option_group(
    click.option(
        "--endpoints",
        metavar="URL,…",
        help="Client URLs of an external etcd. One is enough. The ETCDCTL_* variables supply its "
        "certificates and its user.",
    ),
    click.option("--cacert", type=FILE, help="CA certificate used to verify the members."),
    click.option("--cert", type=FILE, help="Client TLS certificate."),
    click.option("--key", "key_file", type=FILE, help="Private key for the client certificate."),
    user_options,
    click.option("--password-file", type=FILE, help="File that contains the password for --user."),
    click.option(
        "--metrics-endpoints",
        metavar="URL,…",
        help="The members' --listen-metrics-urls, if their client ports do not serve /metrics.",
    ),
)
