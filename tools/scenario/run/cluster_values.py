"""Keeps the values of a cluster that was not created for the run out of its report.

Traces get a length and a hash instead of each value. A program may also print a value that it has
read, even without a trace. So the values are read from the cluster, to find them in such texts.
"""

from __future__ import annotations

from collections.abc import Container, Generator, Iterable, Iterator
from contextlib import closing, suppress
from itertools import islice
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import CALL_S, connect
from conclave.cluster.client.permission import LOAD_KEYS
from conclave.cluster.host.digest_key import digest_key
from conclave.cluster.model.document import service_rows
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import CUT, Record
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.client.ranges import pages
from conclave.node.proto import kv, rpc
from conclave.tools.scenario.run.consent import NO_CONSENT, Consent
from conclave.tools.scenario.secret.fields import Named
from conclave.tools.scenario.secret.stored import StoredValues
from conclave.tools.scenario.secret.traced import without_values

KEYS_MAX: Final = 50_000
BYTES_MAX: Final = 8 << 20
IDLE_S: Final = 1.0


class ClusterValues:
    """The values of one cluster during one run.

    Args:
        has_programs: the run has commands of the user. Without them and without services, nothing
            can print a value, and none is read.
    """

    def __init__(
        self, client: ClusterClient, consent: Consent = NO_CONSENT, *, has_programs: bool = False
    ) -> None:
        self._client = client
        self._consent = consent
        self._has_programs = has_programs
        self._stored = StoredValues()
        self.are_shown = consent.shows_values(client)

    def review(self, own_restores: int = 0) -> None:
        """Decide again whether values are shown, because a command may have restored a backup.

        Args:
            own_restores: as for `Consent.shows_values`.
        """
        with suppress(ClusterError):  # the cluster has ended
            self.are_shown &= self._consent.shows_values(self._client, own_restores)

    def read(self, own_restores: int = 0) -> None:
        """Review the decision, and learn the values that the cluster and its history have now."""
        self.review(own_restores)
        with suppress(ClusterError):
            services = service_rows(self._client.status())
            if not self.are_shown and (services or self._has_programs):
                self._stored.add(_read(self._client), services)

    def learn(self, records: Iterable[Record]) -> None:
        """Learn the values in a trace, which may be gone from the cluster."""
        self._stored.add(
            (record.key, value.text[1:-1].strip(CUT))
            for record in records
            for value in (*record.request_values, *record.response_values)
            if value.text.startswith('"')
        )

    def hide(self, text: str) -> str:
        """Return the output of a program without the values."""
        return self._stored.hide(text)

    def hide_in(self, record: Record, own_numbers: Container[int] = ()) -> Record:
        """Return a trace record as a report may have it."""
        return record if self.are_shown else without_values(record, digest_key(), own_numbers)


def _read(client: ClusterClient) -> Iterator[Named]:
    """Yield keys with their values; none if the cluster is down, or denies access."""
    with (
        suppress(ClusterError, ClientError),
        connect(client.status(), client.token()["token"], CALL_S) as etcd,
    ):
        yield from _limited(_current(etcd))
        yield from _limited(_replaced(etcd))


def _limited(pairs: Generator[kv.KeyValue, None, None]) -> Iterator[Named]:
    size = 0
    with closing(pairs):
        for pair in islice((it for it in pairs if not it.key.startswith(LOAD_KEYS)), KEYS_MAX):
            yield pair.key.decode(errors="replace"), pair.value.decode(errors="surrogateescape")
            if (size := size + len(pair.value)) >= BYTES_MAX:
                return


def _current(etcd: EtcdClient) -> Generator[kv.KeyValue, None, None]:
    request = rpc.RangeRequest(key=b"\0", range_end=b"\0", serializable=True)
    for page in pages(etcd.page, request):
        yield from page.kvs


def _replaced(etcd: EtcdClient) -> Generator[kv.KeyValue, None, None]:
    """Yield the values that the latest revisions have overwritten or deleted."""
    last = etcd.status().header.revision
    request = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", prev_kv=True)
    request.start_revision = max(2, last - KEYS_MAX)
    while request.start_revision <= last:
        with closing(etcd.watch(request, idle_s=IDLE_S)) as responses:
            for response in responses:
                yield from (event.prev_kv for event in response.events)
                if response.compact_revision:
                    request.start_revision = response.compact_revision + 1
                    break
                reached = response.events[-1].kv.mod_revision if response.events else last
                if reached >= last and not response.created:
                    return
            else:
                return
