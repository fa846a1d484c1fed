"""Options of commands that connect to an etcd, and the client that they open."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from shlex import quote
from typing import TYPE_CHECKING, Any

import click

from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.node_choice import data_warnings, serving_first
from conclave.tools.cli.framework.chosen_cluster import chosen_name, connect, status_after_election
from conclave.tools.cli.framework.command import option_group
from conclave.tools.cli.framework.etcd_failures import (
    add_unknown_outcome,
    call_failure,
    unreachable,
)
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.options.tls_options import client_tls_options, destination
from conclave.tools.cli.options.user_options import read_login, user_options
from conclave.tools.settings.click_types import duration

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument
    from conclave.node.client.etcd_client import EtcdClient


LOGIN_MS = 5_000
endpoints_option = click.option(
    "--endpoints",
    metavar="HOST:PORT,…",
    help="Connect to these etcd endpoints instead of a conclave cluster.",
)
connection_options = option_group(
    endpoints_option,
    click.option(
        "--timeout", type=duration, default="5s", show_default=True, help="Request timeout."
    ),
    user_options,
    client_tls_options,
)


@contextmanager
def connected(session: Session, options: Mapping[str, Any]) -> Iterator[EtcdClient]:
    """A client of `--endpoints`, or else of a serving node of the chosen cluster.

    Raises:
        Failure: a call of the client failed.
    """
    with connected_with_status(session, options) as (client, _):
        yield client


@contextmanager
def connected_with_status(
    session: Session, options: Mapping[str, Any]
) -> Iterator[tuple[EtcdClient, StatusDocument | None]]:
    """As `connected`, with the chosen cluster's status; None with `--endpoints`."""
    from conclave.cluster.client.permission import client_for

    endpoints, tls, status = destination(session, options)
    if status is not None:
        endpoints = serving_first(status, endpoints)
        session.warn(data_warnings(status, endpoints))
    login = read_login(options)
    access: dict[str, Any] = {"timeout_s": options["timeout"] / 1_000, "tls": tls, "login": login}
    has_user = status is not None and capabilities_of(status).login_per_command
    if has_user and login is None and not options["cert"]:
        access["token"], access["login"] = connect(session).credentials()  # its own user
    with (
        explaining_calls(options, endpoints, status),
        client_for(status, endpoints, **access) as client,
    ):
        if login is not None:
            client.log_in(*login)
        yield client, status


@contextmanager
def explaining_calls(
    options: Mapping[str, Any], endpoints: Sequence[str], status: StatusDocument | None
) -> Iterator[None]:
    """Turn the errors of a block's requests to etcd into a `Failure`."""
    from conclave.node.client.etcd_client import CallFailed, ClientError

    try:
        yield
    except CallFailed as error:
        raise call_failure(
            error.status,
            error.text,
            status_command(options),
            external=not status or capabilities_of(status).follows_members,
            cluster=status["cluster"] if status else "",
        ) from error
    except ClientError as error:
        raise unreachable(str(error), endpoints, status_command(options)) from error


@contextmanager
def connected_for_write(session: Session, options: Mapping[str, Any]) -> Iterator[EtcdClient]:
    """As `connected`, after an election that is under way. A write is sent only once.

    Raises:
        Failure: a call failed. Its cause says if the write may have been applied.
    """
    from conclave.cluster.client.etcd_access import is_unanswered

    if not options["endpoints"]:
        chosen_name(session, writes=True)
        status_after_election(session, options["timeout"] / 1_000)
    try:
        with connected(session, options) as client:
            yield client
    except Failure as failure:
        if is_unanswered(failure.__cause__):
            add_unknown_outcome(failure)
        raise


def status_command(options: Mapping[str, Any]) -> Hint:
    """The command that shows the state of the cluster, or of `--endpoints`."""
    if there := options["endpoints"]:
        return Hint(f"etcdctl endpoint status --endpoints {quote(there)}")
    return command("status")


def load_token(session: Session, options: Mapping[str, Any]) -> str:
    """The etcd token for a load; "" = none is needed.

    For the user's own clusters, the supervisor issues a token, so that no etcd user is needed.

    Raises:
        Failure: the server refused the user.
    """
    if options["user"] is None and not options["endpoints"]:
        return connect(session).token()["token"]
    if read_login(options) is None:
        return ""
    with connected(session, {**options, "timeout": LOGIN_MS}) as client:
        return client.token
