"""Finds out when the certificates of a cluster expire.

The server's and the client's certificate count, each with the authorities that have signed it.
Other authorities in a bundle do not, because bundles often keep expired ones.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from shlex import quote
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

from conclave.cluster.model.document import HealthReason
from conclave.cluster.model.expiry import Expiry
from conclave.cluster.model.hints import Hint, command, separated, then
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.settings.tls import Credentials
from conclave.transport.tls import ClientFiles
from conclave.transport.tls.context import BadCertificate, client_context, server_context
from conclave.transport.tls.inspect import any_serial_number
from conclave.transport.tls.stamp import file_stamp

Stored = tuple[x509.Certificate, str]
"""A certificate and the path of its file."""
UNREADABLE: Final = (OSError, ValueError, x509.InvalidVersion)
CHAIN_MAX: Final = 6


class Expiries:
    """Follows the certificate files, as the nodes do."""

    def __init__(self, credentials: Credentials, *, reloads_authorities: bool = True) -> None:
        """A real etcd reads --trusted-ca-file only at its start: not `reloads_authorities`."""
        self._credentials = credentials
        self._reloads_authorities = reloads_authorities
        self._trusted: list[Stored] = []
        self._trusted_by_node: dict[str, list[Stored]] = {}
        self._stamps: object = None
        self._expiries: list[Expiry] = []
        self.current()

    def node_started(self, name: str) -> None:
        """Note that a node has read --trusted-ca-file."""
        path = self._credentials.server.trusted_ca_file
        if path and not self._reloads_authorities:
            with suppress(*UNREADABLE):
                self._trusted_by_node[name] = _load(path)
                lists = self._trusted_by_node.values()
                self._trusted = list(dict.fromkeys(each for found in lists for each in found))
                self._stamps = None

    def trusted(self) -> list[Stored]:
        """The authorities whose clients at least one node accepts."""
        return self._trusted

    def current(self) -> list[Expiry]:
        """The certificates in use, the first to expire first. Files that cannot be used change
        nothing, because the nodes do not load them either."""
        server, client = self._credentials.server, self._credentials.client
        with suppress(OSError, ValueError, BadCertificate, x509.InvalidVersion):
            found = map(os.stat, self._credentials.paths)
            stamps = [(each.st_ctime_ns, each.st_ino, each.st_size) for each in found]
            if stamps != self._stamps:
                self._stamps = stamps
                server_context(server)
                client_context(client)
                self._expiries = sorted(set(self._read()))
        return self._expiries

    def _read(self) -> Iterator[Expiry]:
        server, client = self._credentials.server, self._credentials.client
        leaf, *others = _load(server.cert_file)
        yield from _chain(leaf, [*others, *_load(client.cacert)])
        if server.trusted_ca_file:
            if self._reloads_authorities or not self._trusted:
                self._trusted = _load(server.trusted_ca_file)
            elif not _is_trusted(_load(client.cert), self._trusted):
                yield from self._expiries  # etcd accepts the new files only after a restart
            leaf, *others = _load(client.cert)
            yield from _chain(leaf, [*others, *self._trusted])

    def expiring(self, config: ClusterConfig, now_s: float) -> list[tuple[Expiry, Hint]]:
        """The certificates that are still valid but expire soon, each with the hint to renew it."""
        near = [e for e in self.current() if e.is_near(now_s) and not e.has_passed(now_s)]
        return [(each, renewal(config, sorted({each.path for each in near}))) for each in near]

    def reasons(self, config: ClusterConfig, now_s: float) -> list[HealthReason]:
        """A reason for each expired certificate. `now_s` is in seconds since 1970."""
        expired = [each for each in self.current() if each.has_passed(now_s)]
        return [
            {
                "member": None,
                "code": "certificate",
                "text": f"the certificate {each.subject!r} in {each.path} expired at "
                f"{each.not_after:%Y-%m-%d %H:%M:%S} UTC",
                "hint": str(renewal(config, sorted({each.path for each in expired}))),
            }
            for each in expired
        ]


def of_client(files: ClientFiles) -> list[Expiry]:
    """The client's certificate for an external etcd, with its authorities in the files."""
    return _of_client(files, file_stamp(files.cacert), file_stamp(files.cert))


def of_server(presented: tuple[bytes, ...], cacert: str) -> list[Expiry]:
    """The first of the certificates that a server has presented as DER, with its authorities among
    the others and in a file."""
    return _of_server(presented, cacert, file_stamp(cacert))


@lru_cache(maxsize=8)
def _of_client(files: ClientFiles, *_stamps: object) -> list[Expiry]:
    with suppress(*UNREADABLE):
        leaf, *others = _load(files.cert)
        return _chain(leaf, [*others, *_authorities(files.cacert)])
    return []


@lru_cache(maxsize=256)
def _of_server(presented: tuple[bytes, ...], cacert: str, _stamp: object) -> list[Expiry]:
    with suppress(*UNREADABLE), any_serial_number():
        leaf, *others = map(x509.load_der_x509_certificate, presented[:CHAIN_MAX])
        pool = _authorities(cacert)
        own = {each for each, _ in pool}
        # A client trusts its own copy of a root, whichever copy the server sends.
        pool += [(e, "") for e in others if e not in own and not _has_signed(e, e)]
        return _chain((leaf, ""), pool)
    return []


def _authorities(path: str) -> list[Stored]:
    with suppress(*UNREADABLE):
        return _load(path) if path else []
    return []


def renewal(config: ClusterConfig, paths: Sequence[str]) -> Hint:
    """The hint that renews the certificates in these files. It names the cluster."""
    replace = f"renew {' and '.join(paths)}"
    if config.tls.own:
        directory = os.path.dirname(paths[0])
        delete = f"rm -r {quote(directory)}" if os.path.lexists(directory) else None
        hint = separated(" && ", command("down"), delete, command("up"))
    elif config.engine == "etcd":
        hint = then(replace, separated(" && ", command("down"), command("up")))
    else:
        return Hint(f"{replace}; the nodes reload the files")
    if config.ephemeral:
        return Hint(f"{replace}; a restart would delete the data of this ephemeral cluster")
    return hint.on(config.name)


def _load(path: str) -> list[Stored]:
    text = Path(path).read_bytes()
    with any_serial_number():
        return [(each, path) for each in x509.load_pem_x509_certificates(text)]


def _chain(first: Stored, pool: Sequence[Stored]) -> list[Expiry]:
    """A certificate and its authorities. Of several chains, the one that is valid longest."""
    certificate, path = first
    subject = certificate.subject.rfc4514_string()
    own = Expiry(certificate.not_valid_after_utc, path, subject, certificate.not_valid_before_utc)
    if _has_signed(certificate, certificate):
        return [own]
    others = [each for each in pool if each[0] != certificate]
    chains = (_chain(each, others) for each in others if _has_signed(each[0], certificate))
    return [own, *max(chains, key=min, default=[])]


def _is_trusted(chain: Sequence[Stored], trusted: Sequence[Stored]) -> bool:
    return any(_has_signed(authority, each) for authority, _ in trusted for each, _ in chain)


def _has_signed(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(authority)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True
