"""Checks the flags about peers: the URLs at which a member listens, and its TLS files. Pure.

Source: etcd server/embed/etcd.go (configurePeerListeners), config.go (PeerSelfCert),
client/pkg/transport/listener.go (baseConfig).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

from msgspec.structs import replace

from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import ParsedFlags
from conclave.node.flags.restrictions import OF_PEERS, PEER_RULES, require_unset
from conclave.transport.tls.files import ServerFiles
from conclave.transport.tls.peer_files import PeerFiles


def peer_files(parsed: ParsedFlags, directory: Path, common: ServerFiles) -> PeerFiles:
    """Return the files for TLS with peers. A member without a TLS listener needs them too, to dial
    the members that have one.

    Args:
        directory: the data directory.
        common: the TLS versions and cipher suites.

    Raises:
        Refused: the flags contradict each other.
    """
    secure = [url for url in parsed.urls("listen-peer-urls") if url.secure]
    if _generates_certificate(parsed):
        hint = "replace --peer-auto-tls by --peer-cert-file and --peer-key-file"
        require_unset(parsed, OF_PEERS, "--peer-auto-tls does not authenticate peers", hint)
        if not secure:
            return PeerFiles(server=common, self_signed=True)
        generated = (directory / "fixtures" / "peer").absolute()
        cert, key = str(generated / "server.crt"), str(generated / "server.key")
        return PeerFiles(server=replace(common, cert_file=cert, key_file=key), self_signed=True)
    files = PeerFiles(
        server=replace(
            common,
            cert_file=parsed.text("peer-cert-file"),
            key_file=parsed.text("peer-key-file"),
            trusted_ca_file=parsed.text("peer-trusted-ca-file"),
            client_cert_auth=parsed.switch("peer-client-cert-auth"),
            crl_file=parsed.text("peer-crl-file"),
            allowed_common_names=parsed.items("peer-cert-allowed-cn"),
            allowed_hostnames=parsed.items("peer-cert-allowed-hostname"),
        ),
        client_cert_file=parsed.text("peer-client-cert-file"),
        client_key_file=parsed.text("peer-client-key-file"),
        skip_client_san_verification=parsed.switch("peer-skip-client-san-verification"),
    )
    if secure:
        _check(parsed, files, secure[0].address)
    else:
        # While a cluster moves to TLS, a member has its files before its own URL changes.
        idle = PEER_RULES if files.server.cert_file else OF_PEERS
        require_unset(parsed, idle, "no peer URL uses TLS", "use https:// in --listen-peer-urls")
    return files


def peer_warnings(parsed: ParsedFlags) -> Iterator[tuple[str, Mapping[str, object]]]:
    """Yield a warning for each flag that does not protect the peer port as it seems to."""
    has_files = parsed.text("peer-cert-file") or parsed.text("peer-key-file")
    for url in parsed.urls("listen-peer-urls"):
        facts = {"peer-url": url.text}
        if not url.secure and (has_files or parsed.switch("peer-auto-tls")):
            what = "key and cert files are present; ignoring key and cert files"
            yield f"scheme is HTTP while {what}", facts
        if not url.secure and parsed.switch("peer-client-cert-auth"):
            what = "--peer-client-cert-auth is enabled; ignoring client cert auth for this URL"
            yield f"scheme is HTTP while {what}", facts
    if has_files and parsed.switch("peer-auto-tls"):
        yield "ignoring peer auto TLS since certs given", {}


def _generates_certificate(parsed: ParsedFlags) -> bool:
    given = parsed.text("peer-cert-file") or parsed.text("peer-key-file")
    return parsed.switch("peer-auto-tls") and not given


def _check(parsed: ParsedFlags, files: PeerFiles, address: str) -> None:
    server = files.server
    if not server.cert_file or not server.key_file:
        raise Refused(
            f"cannot listen on TLS for {address}: KeyFile and CertFile are not presented",
            "set --peer-cert-file and --peer-key-file, or --peer-auto-tls",
        )
    if bool(files.client_cert_file) != bool(files.client_key_file):
        raise Refused(
            "--peer-client-cert-file and --peer-client-key-file must both be present or both absent"
        )
    if server.allowed_common_names and server.allowed_hostnames:
        raise Refused(
            "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive"
        )
    for flag in PEER_RULES:
        if parsed.text(flag) and not (server.trusted_ca_file or server.client_cert_auth):
            raise Refused(
                f"--{flag} requires --peer-trusted-ca-file; without it, peers send no certificate"
            )
