"""Turns options and etcdctl's variables into the description of an external etcd."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from typing import Any, Final

import click
from msgspec.structs import replace

from conclave.cluster.engine.external.description import ExternalCluster, endpoint_of
from conclave.cluster.model.errors import BadRequest
from conclave.tools.cli.options.user_options import PASSWORD, read_login
from conclave.transport.text_file import BadText, read_text
from conclave.transport.tls import ClientFiles

VARIABLES: Final = {
    "endpoints": "ETCDCTL_ENDPOINTS",
    "cacert": "ETCDCTL_CACERT",
    "cert": "ETCDCTL_CERT",
    "key_file": "ETCDCTL_KEY",
    "user": "ETCDCTL_USER",
}
ETCDCTL_PASSWORD: Final = "ETCDCTL_PASSWORD"  # noqa: S105 (the name of a variable)
ENDPOINTS_MAX: Final = 64
Options = Mapping[str, Any]


def with_variables(options: Options) -> Options:
    """Fill the missing options from etcdctl's variables."""
    found = {key: options[key] or os.environ.get(name) or None for key, name in VARIABLES.items()}
    return {**options, **found}


def with_stored(options: Options, stored: ExternalCluster) -> Options:
    """Fill the missing options from an earlier connection. The shell's variables may be those of
    another cluster."""
    tls = stored.tls or ClientFiles()
    has_login = options["user"] or options["password"]
    earlier = {
        "endpoints": ",".join(e if "://" in e else f"http://{e}" for e in stored.endpoints),
        "cacert": tls.cacert,
        "cert": tls.cert,
        "key_file": tls.key,
        "user": stored.user,
        "password_file": "" if has_login else stored.password_file,
    }
    found = {"target": stored.target_file} if stored.target_file else earlier
    found["metrics_endpoints"] = ",".join(stored.metrics_endpoints)
    return {**options, **{key: options.get(key) or each or None for key, each in found.items()}}


def described(
    options: Options, known: tuple[str, str] | None = None
) -> tuple[ExternalCluster, str]:
    """The cluster of `--endpoints`, and the password.

    Args:
        known: a user and a password, for the case that the options name that user without one.

    Raises:
        BadRequest, click.UsageError: an option is invalid, or the password is missing.
    """
    cacert, cert, key = (_absolute(options[name]) for name in ("cacert", "cert", "key_file"))
    if bool(cert) != bool(key):
        raise click.UsageError("--cert and --key must be used together")
    files = ClientFiles(cacert=cacert, cert=cert, key=key)
    cluster = reached_at(options["endpoints"].split(","), files, options)
    user, password = _login(options, known) or ("", "")
    return replace(cluster, user=user, password_file=_absolute(options["password_file"])), password


def reached_at(urls: Iterable[str], files: ClientFiles, options: Options) -> ExternalCluster:
    """As in etcdctl, a URL without a scheme uses TLS if there are files."""
    endpoints = _endpoints(urls, secure=bool(files.cacert or files.cert))
    kinds = {each.startswith("https://") for each in endpoints}
    if len(kinds) != 1:
        text = "some endpoints use TLS, and some do not" if kinds else "no endpoint is given"
        raise BadRequest(text, hint="name one endpoint: --endpoints https://HOST:2379")
    pages = (options["metrics_endpoints"] or "").split(",")
    return ExternalCluster(
        endpoints=endpoints,
        metrics_endpoints=_endpoints(each.strip().removesuffix("/metrics") for each in pages),
        tls=files if True in kinds else None,
    )


def _endpoints(urls: Iterable[str], *, secure: bool = False) -> tuple[str, ...]:
    found = {endpoint_of(url, secure=secure): url for url in urls if url.strip()}
    if "" in found:
        shown = "with a user in it" if "@" in found[""] else repr(found[""])
        raise BadRequest(f"invalid endpoint {shown}", hint="use HOST:PORT, or https://HOST:PORT")
    if len(found) > ENDPOINTS_MAX:
        raise BadRequest(f"more than {ENDPOINTS_MAX} endpoints", hint="one endpoint is enough")
    return tuple(found)


def _login(options: Options, known: tuple[str, str] | None) -> tuple[str, str] | None:
    user, password = options["user"], options["password"]
    if file := options["password_file"]:
        if not user or ":" in user or password is not None:
            raise click.UsageError("--password-file requires --user NAME, and no other password")
        return user, _read_password(file)
    if user and password is None and ":" not in user and PASSWORD not in os.environ:
        name, colon, rest = os.environ.get(VARIABLES["user"], "").partition(":")
        passwords = dict(filter(None, (known, (name, rest) if colon else None)))
        password = os.environ.get(ETCDCTL_PASSWORD) or passwords.get(user)
    return read_login({"user": user, "password": password})


def _read_password(file: str) -> str:
    try:
        return read_text(file).rstrip("\n")
    except OSError as error:
        text = f"cannot read the password in {file}: {error.strerror}"
        raise BadRequest(text, hint="name another file with --password-file") from error
    except BadText as error:
        raise BadRequest(error.message, hint=error.hint) from error


def _absolute(path: str | None) -> str:
    return os.path.abspath(path) if path else ""
