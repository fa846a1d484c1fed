"""Checks the flags of `conclave-etcd` together, and translates them to a member's settings. Pure.

Source: etcd server/embed/config.go (Validate, UpdateDefaultClusterFromName).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from conclave.cluster.settings.limits import ANY_ORIGIN, is_origin
from conclave.duration import go_duration
from conclave.node.auth.passwords import usable_cost
from conclave.node.config import REQUEST_BYTES_MAX, Limits, Ticks
from conclave.node.errors import ConfigError
from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import ParsedFlags
from conclave.node.flags.flag_table import FLAGS
from conclave.node.flags.restrictions import CLIENT_RULES, OF_CLIENTS, require_unset
from conclave.node.flags.url import Url, read_members, texts
from conclave.node.flags.values import check_bound, check_timeouts, log_level, one_of
from conclave.node.options.settings import LOOPBACK, SETTINGS, flag_of, items_of
from conclave.node.options.token_option import parse as parse_token_option
from conclave.tools.etcd.peer_settings import peer_files
from conclave.transport.tcp_socket import ANY_ADDRESS
from conclave.transport.tls.ciphers import CIPHERS
from conclave.transport.tls.files import VERSIONS, ServerFiles, Version
from conclave.transport.tls.peer_files import PeerFiles

TICK_MS_MAX = 10
"""Longest Raft tick: short enough for any timeout, and cheap."""
NEVER_MS = 365 * 24 * 3_600_000
LOG_FORMATS = ("json", "console")
DEFAULT_NAME = "default"


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The settings of one member."""

    name: str
    directory: Path
    client_urls: tuple[Url, ...]
    """Listeners for clients."""
    advertised_urls: tuple[Url, ...]
    """URLs that are announced to clients."""
    metrics_urls: tuple[Url, ...]
    """Listeners for metrics and health checks."""
    peer_listen_urls: tuple[Url, ...]
    """Listeners for other members."""
    peer_tls: PeerFiles
    peers_on_network: bool
    """Other members may be in other containers of this machine. Otherwise all use its addresses."""
    peer_urls: tuple[Url, ...]
    """URLs that are announced to other members."""
    announces_chosen_port: bool
    """A new cluster of one member announces the chosen peer port instead of `peer_urls`."""
    members: dict[str, tuple[Url, ...]]
    """The initial cluster."""
    token: str
    existing: bool
    """Whether to join a running cluster."""
    ticks: Ticks
    limits: Limits
    tls: ServerFiles | None
    """The server certificate; None = no TLS."""
    generated_certs: Path | None
    """Where to generate the certificate in `tls` if it does not exist; None = it was given."""
    log_level: str
    log_format: str
    log_outputs: tuple[str, ...]
    closed_without_users: tuple[Url, ...] = ()
    """Listeners that accept no client until authentication is enabled."""
    snapshot: Path | None = None
    """The data with which a new cluster begins."""
    wal_directory: Path | None = None
    """Where etcd or etcdutl has written the log that belongs to `directory`."""
    force_new_cluster: bool = False
    """Whether to remove the other members, and continue alone."""


def build_settings(parsed: ParsedFlags, *, peers_on_network: bool = False) -> Settings:
    """Check the flags, and derive missing values.

    Raises:
        Refused: the flags contradict each other, or are not supported.
    """
    for flag in ("listen-client-urls", "listen-peer-urls", "initial-advertise-peer-urls"):
        if not parsed.urls(flag):
            raise Refused(f"--{flag} is empty", "give it a URL, or remove it")
    client_urls = _client_urls(parsed)
    peers = parsed.urls("listen-peer-urls")
    check_bound(peers)
    check_bound(client_urls)
    _check_hosts("initial-advertise-peer-urls", parsed.urls("initial-advertise-peer-urls"))
    advertised_urls = _advertised_urls(parsed)
    if both := _fixed_addresses(peers) & _fixed_addresses(client_urls):
        raise Refused(f"{min(both)} cannot be used for both client and peer traffic")
    secure_peers = [url for url in peers if url.secure]
    plain_peers = [url for url in peers if not url.secure]
    if both := _fixed_addresses(secure_peers) & _fixed_addresses(plain_peers):
        raise Refused(f"peer URLs at {min(both)} use the same port with and without TLS")
    name = parsed.text("name")
    directory = Path(parsed.text("data-dir") or f"{name}.etcd")
    generated_certs = _generated_certs_directory(parsed, directory)
    tls = _tls(parsed, client_urls, generated_certs)
    oldest, newest, ciphers = _versions_and_ciphers(parsed)
    common = ServerFiles(
        cert_file="", key_file="", version_min=oldest, version_max=newest, ciphers=ciphers
    )
    return Settings(
        name=name,
        directory=directory,
        client_urls=client_urls,
        advertised_urls=advertised_urls,
        metrics_urls=_metrics_urls(parsed, tls),
        peer_listen_urls=peers,
        peer_tls=peer_files(parsed, directory, common),
        peers_on_network=peers_on_network,
        peer_urls=parsed.urls("initial-advertise-peer-urls"),
        announces_chosen_port=_announces_chosen_port(parsed),
        members=_members(parsed, name),
        token=parsed.text("initial-cluster-token"),
        existing=parsed.text("initial-cluster-state") == "existing",
        ticks=_ticks(parsed.number("heartbeat-interval"), parsed.number("election-timeout")),
        limits=_limits(parsed),
        tls=tls,
        generated_certs=generated_certs,
        log_level=log_level(parsed.text("log-level")),
        log_format=one_of("log-format", parsed.text("log-format") or "json", LOG_FORMATS),
        log_outputs=_log_outputs(parsed),
        wal_directory=Path(parsed.text("wal-dir")) if parsed.text("wal-dir") else None,
        force_new_cluster=parsed.switch("force-new-cluster"),
    )


def _client_urls(parsed: ParsedFlags) -> tuple[Url, ...]:
    """Return the listeners for clients. As in etcd, --listen-client-http-urls takes HTTP away from
    the other URLs, and serves no gRPC."""
    urls, of_http = parsed.urls("listen-client-urls"), parsed.urls("listen-client-http-urls")
    if not of_http:
        return urls
    if both := _fixed_addresses(urls) & _fixed_addresses(of_http):
        raise Refused(
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url "
            f"{min(both)}"
        )
    return (
        *(replace(url, traffic="grpc") for url in urls),
        *(replace(url, traffic="http") for url in of_http),
    )


def _advertised_urls(parsed: ParsedFlags) -> tuple[Url, ...]:
    """As in etcd, only a configuration file may set the listeners and keep the default. That has
    the first listener's port if the listener has all addresses."""
    urls = parsed.urls("advertise-client-urls")
    _check_hosts("advertise-client-urls", urls)
    if parsed.set_by_user & {"listen-client-urls", "advertise-client-urls"} != {
        "listen-client-urls"
    }:
        return urls
    if not parsed.lenient:
        raise Refused(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly"
        )
    first = parsed.urls("listen-client-urls")[0]
    return (urls[0].with_port(first.port),) if first.host in ANY_ADDRESS else urls


def _members(parsed: ParsedFlags, name: str) -> dict[str, tuple[Url, ...]]:
    """Return the initial cluster; by default, it has this member only."""
    if parsed.text("initial-cluster") == FLAGS["initial-cluster"].default and name != DEFAULT_NAME:
        return {name: parsed.urls("initial-advertise-peer-urls")}
    try:
        return read_members(parsed.text("initial-cluster"))
    except ValueError as error:
        raise Refused(f"error setting up initial cluster: {error}") from error


def _fixed_addresses(urls: Sequence[Url]) -> set[str]:
    """Return the addresses of the URLs, except those whose port the system chooses."""
    return {url.address for url in urls if not url.any_port}


def _announces_chosen_port(parsed: ParsedFlags) -> bool:
    """Return whether to advertise the peer port that the system chooses, because a flag has port 0
    and no flag advertises another one."""
    flag = "initial-advertise-peer-urls"
    unsaid = flag not in parsed.set_by_user and parsed.urls("listen-peer-urls")[0].any_port
    return unsaid or any(url.any_port for url in parsed.urls(flag))


def _ticks(heartbeat_ms: int, election_ms: int) -> Ticks:
    check_timeouts(heartbeat_ms, election_ms)
    tick_ms = min(TICK_MS_MAX, heartbeat_ms)
    return Ticks(
        tick_ms=tick_ms,
        heartbeat=round(heartbeat_ms / tick_ms),
        election=round(election_ms / tick_ms),
    )


def _limits(parsed: ParsedFlags) -> Limits:
    """Return the limits. Settings that the user did not choose keep conclave's defaults."""
    chosen: dict[str, Any] = {"cors": LOOPBACK}
    for name, setting in SETTINGS.items():
        flag = flag_of(name)
        if flag not in parsed.set_by_user:
            continue
        value: Any = parsed.values[flag]
        if setting.choices:
            one_of(flag, value, setting.choices)
        if isinstance(value, float):
            value = round(value * 1_000)
        if name in CONVERTERS:
            value = CONVERTERS[name](value)
        if value:  # 0 and "" mean the default
            chosen[name] = value
    chosen |= {name: value for name, value, _ in adjustments(parsed)}
    usual = Limits()
    most = chosen.get("snapshot_count", usual.snapshot_count)
    kept = min(usual.log_entries_kept, most // 2)
    if "snapshot-catchup-entries" in parsed.set_by_user:
        kept = min(parsed.number("snapshot-catchup-entries") or kept, usual.log_entries_held_max)
        if most <= kept:  # etcd keeps the catch-up entries in addition to --snapshot-count
            chosen["snapshot_count"] = most + kept
    try:
        limits = Limits(
            **chosen,
            log_entries_kept=kept,
            gateway=parsed.switch("enable-grpc-gateway"),
            host_whitelist=items_of(parsed.text("host-whitelist")) or usual.host_whitelist,
        )
        limits.retention()
    except ConfigError as error:
        raise Refused(str(error), "use smaller values") from error
    except ValueError as error:
        raise Refused(str(error)) from error
    return limits


def adjustments(parsed: ParsedFlags) -> Iterator[tuple[str, int | str, str]]:
    """Yield each setting that etcd accepts and that does not mean what it says, with the value in
    effect and a warning."""
    if parsed.number("max-request-bytes") > REQUEST_BYTES_MAX:
        most = SETTINGS["max_request_bytes"].bounds[1]
        yield "max_request_bytes", most, "request size exceeds what conclave can store"
    retention = parsed.text("auto-compaction-retention")
    if parsed.text("auto-compaction-mode") == "revision" and not retention.isdecimal():
        with suppress(ValueError):  # `_limits` reports it
            revisions = str(round(go_duration(retention) * 1e9))
            warning = "retention is a duration; as in etcd, its nanoseconds count as revisions"
            yield "auto_compaction_retention", revisions, warning


def _token_option(text: str) -> str:
    try:
        return str(parse_token_option(text))
    except ConfigError as error:
        raise Refused(str(error), "--auth-token=simple") from error


def _origins(text: str) -> str:
    for origin in items_of(text):
        if origin not in (ANY_ORIGIN, LOOPBACK) and not is_origin(origin):
            raise Refused(
                f"--cors {origin!r} is not an origin", "use * or origins like https://host:port"
            )
    return ",".join(items_of(text))


CONVERTERS: Mapping[str, Callable[[Any], Any]] = {
    "grpc_keepalive_min_time_ms": lambda time_ms: time_ms or 1,
    "grpc_keepalive_interval_ms": lambda time_ms: time_ms or NEVER_MS,
    "grpc_keepalive_timeout_ms": lambda time_ms: time_ms or NEVER_MS,
    "auth_token": _token_option,
    "auth_token_ttl_ms": lambda seconds: 1_000 * seconds,
    "bcrypt_cost": usable_cost,
    "cors": _origins,
}
"""Settings for which a flag of etcd needs a check, has another unit, or gives 0 another meaning."""


def _log_outputs(parsed: ParsedFlags) -> tuple[str, ...]:
    one_of("logger", parsed.text("logger"), ("zap", "capnslog"))
    outputs = tuple(dict.fromkeys(filter(None, parsed.text("log-outputs").split(","))))
    if "default" in outputs and len(outputs) > 1:
        raise Refused('multi logoutput for "default" is not supported yet')
    return outputs or ("default",)


def _check_hosts(flag: str, urls: Sequence[Url]) -> None:
    for url in urls:
        if not url.unix and not url.host:
            listed = ",".join(texts(urls))
            raise Refused(f'--{flag} "{listed}" must be "host:port" (unexpected empty host)')


def _generated_certs_directory(parsed: ParsedFlags, directory: Path) -> Path | None:
    """Return where to generate certificates. As in etcd, given certificates take precedence over
    --auto-tls."""
    secure = any(url.secure for url in parsed.urls("listen-client-urls"))
    is_given = parsed.text("cert-file") or parsed.text("key-file")
    if secure and parsed.switch("auto-tls") and not is_given:
        return (directory / "fixtures" / "client").absolute()
    return None


def _tls(
    parsed: ParsedFlags, urls: Sequence[Url], generated_certs: Path | None
) -> ServerFiles | None:
    """Return the certificate if any URL needs it. The other URLs are served without TLS."""
    oldest, newest, ciphers = _versions_and_ciphers(parsed)  # checked in any case, as in etcd
    secure = [url for url in urls if url.secure]
    if not secure:
        hint = "use https:// in --listen-client-urls"
        require_unset(parsed, OF_CLIENTS, "no client URL uses TLS", hint)
        return None
    files = ServerFiles(
        cert_file=str(generated_certs / "server.crt")
        if generated_certs
        else parsed.text("cert-file"),
        key_file=str(generated_certs / "server.key")
        if generated_certs
        else parsed.text("key-file"),
        trusted_ca_file=parsed.text("trusted-ca-file"),
        client_cert_auth=parsed.switch("client-cert-auth"),
        crl_file=parsed.text("client-crl-file"),
        allowed_common_names=parsed.items("client-cert-allowed-cn"),
        allowed_hostnames=parsed.items("client-cert-allowed-hostname"),
        version_min=oldest,
        version_max=newest,
        ciphers=ciphers,
    )
    if not files.cert_file or not files.key_file:
        raise Refused(
            "TLS key/cert (--cert-file, --key-file) must be provided for client url "
            f"{secure[0].text} with HTTPS scheme"
        )
    if files.client_cert_auth and not files.trusted_ca_file:
        raise Refused("--client-cert-auth requires --trusted-ca-file to verify client certificates")
    if files.allowed_common_names and files.allowed_hostnames:
        raise Refused("allowed common names and allowed host names are mutually exclusive")
    for flag in CLIENT_RULES:
        if parsed.text(flag) and not files.trusted_ca_file:
            raise Refused(
                f"--{flag} requires --trusted-ca-file; without it, clients send no certificate"
            )
    return files


def _versions_and_ciphers(parsed: ParsedFlags) -> tuple[Version, Version, tuple[str, ...]]:
    """Return the oldest and the newest version of TLS, and the cipher suites."""
    found: list[Version] = []
    for flag in ("tls-min-version", "tls-max-version"):
        text = parsed.text(flag)
        if text not in VERSIONS:
            raise Refused(f'unexpected TLS version "{text}" (must be one of: TLS1.2, TLS1.3)')
        found.append(VERSIONS[text])
    oldest, newest = found
    if newest and oldest > newest:
        raise Refused(f"min version ({oldest}) is greater than max version ({newest})")
    ciphers = parsed.items("cipher-suites")
    for suite in ciphers:
        if suite not in CIPHERS:
            raise Refused(f'unexpected TLS cipher suite "{suite}"')
    if ciphers and oldest == "TLS1.3":
        raise Refused("cipher suites cannot be configured when only TLS1.3 is enabled")
    return oldest, newest, ciphers


def _metrics_urls(parsed: ParsedFlags, tls: ServerFiles | None) -> tuple[Url, ...]:
    """Return the URLs for metrics. They may use TLS with the certificate for clients."""
    urls = parsed.urls("listen-metrics-urls")
    check_bound(urls)
    for url in urls:
        if url.secure and tls is None:
            raise Refused(
                "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure "
                f"url {url.text}",
                "set both flags, and use https:// in --listen-client-urls",
            )
    return urls
