"""A cluster whose writer runs beside the disturbances, and notes when each write took effect."""

import json
import socket
import time
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from threading import Event, Thread

from conclave.node.client.etcd_client import ClientError, EtcdClient
from tests.sequences.operations.plan import Dice
from tests.sequences.operations.recorded.cluster import Cluster, Setup
from tests.sequences.operations.recorded.record import keys_of
from tests.sequences.operations.shell import Shell, Violation
from tests.sequences.operations.times.truth import Write
from tests.support.host_loss import everything
from tests.support.polling import pauses

NAMES = [b"k%d" % each for each in range(12)]


class TimedCluster(Cluster):
    def __init__(self, shell: Shell, setup: Setup, seed: str, etcd: str) -> None:
        super().__init__(shell, setup, Dice(seed), etcd)
        self.writes: list[Write] = []
        self._client: EtcdClient | None = None
        self._member = self._failures = 0
        self._socket = ""

    def start(self, *options: str) -> None:
        super().start(*options)
        self._socket = self.shell.query('eval "$(conclave env)"; echo $CONCLAVE_SOCKET').output

    def call(self, method: str, **params: object) -> dict:
        """The response of the management socket, with `result` or `error`."""
        given = {name: value for name, value in params.items() if value is not None}
        return self._fetch("POST", "/v1/rpc", json.dumps({"method": method, "params": given}))

    def status(self) -> dict:
        return self._fetch("GET", "/v1/status", None)

    def _fetch(self, verb: str, route: str, body: str | None) -> dict:
        with closing(HTTPConnection("conclave")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            try:
                connection.sock.connect(self._socket)
                connection.request(verb, route, body)
                return json.load(connection.getresponse())
            except OSError as error:
                raise Violation(f"the supervisor does not respond to {body}: {error}") from None

    def await_saved(self) -> None:
        """Wait until the backups have each earlier write. The writer may go on."""
        began_s = time.monotonic()
        for pause_s in pauses(self.shell.timeout_s + 30):  # a retry may wait that long
            asked_s, found = time.monotonic(), self.status()["backups"]
            if found["newest"] and found["lag_ms"] / 1e3 < asked_s - began_s:
                return
            time.sleep(pause_s)
        raise Violation(f"the changes are not saved: {found['error']}")

    def request(self, send):
        """Stay with one member, and move to the next after a failure."""
        for pause_s in pauses(3 * self.shell.timeout_s):
            endpoint = self._endpoints[self._member % len(self._endpoints)]
            self._client = self._client or EtcdClient([endpoint], timeout_s=1)
            try:
                return send(self._client)
            except ClientError:
                self._client.close()
                self._client = None
                self._member += 1
                self._failures += 1
            time.sleep(pause_s)
        raise Violation("the cluster refuses a request")

    def note(self, began_s: float, note: str | None = None) -> None:
        """Add the present state, which a write since `began_s` has made."""
        keys = self.record.now.items()
        values = {name: each.value for name, each in keys}
        ttls = {name: self.leases[each.lease] for name, each in keys if each.lease}
        self.writes.append(Write(self.record.revision, began_s, time.time(), values, ttls, note))

    def note_restore(self, began_s: float, *allowed: dict) -> None:
        """Go on from a restored state, which has to be one of the allowed ones."""
        found = keys_of(self.request(everything))
        if found not in allowed:
            raise Violation("the restored cluster has other keys")
        revision = self.request(EtcdClient.linearizable_header).revision
        self.record.states[revision], self.record.revision = found, revision
        self.live_leases = set(self.request(EtcdClient.leases))
        self.note(began_s, "a restore")

    @contextmanager
    def _noted(self):
        began_s, revision, failures = time.time(), self.record.revision, self._failures
        yield
        if self.record.revision != revision:
            self.note(began_s, "repeated" if self._failures > failures else None)

    def _commit(self, writes: dict) -> None:
        with self._noted():
            super()._commit(writes)

    def _value(self) -> tuple[bytes, int]:
        lease = self.dice.pick(0, 0, 0, 0, *sorted(self.live_leases)[-3:])
        return self.dice.randbytes(6).hex().encode(), lease

    def write(self) -> None:
        """Send one transaction. It gives the cluster a state that it has never had."""
        dice = self.dice
        if dice.chance(6):
            self._grant(len(self.leases) + 1, dice.randrange(1_000, 9_000))
        if dice.chance(10) and len(self.live_leases) > 3:
            with self._noted():
                self._revoke(min(self.live_leases))
        first, *others = dice.sample(NAMES, dice.pick(1, 1, 2, 5))
        writes = {name: None if dice.chance(40) else self._value() for name in others}
        self._commit({first: self._value(), **writes})

    def compact(self) -> None:
        self.write()
        self.shell.script.append(f"# compact at revision {self.record.revision}")
        self.request(lambda client: compact(client, self.record.revision))

    @contextmanager
    def writing(self, dice: Dice):
        """Write in busy and idle phases. At the end, each write has a known outcome."""
        is_over, errors = Event(), []

        def write_in_phases() -> None:
            try:
                while not is_over.is_set():
                    for _ in range(dice.pick(1, 5, 30)):
                        self.write()
                        if is_over.wait(dice.pick(0, 0.02, 0.1, 0.3)):
                            return
                    is_over.wait(dice.pick(0, 0, 0.5, 1.5, 4))
            except Violation as violation:
                errors.append(violation)

        writer = Thread(target=write_in_phases, daemon=True)
        writer.start()
        try:
            yield
        finally:
            is_over.set()
        writer.join()
        if errors:
            raise errors[0]


def compact(client: EtcdClient, revision: int) -> None:
    try:
        client.compact(revision)
    except ClientError as error:
        if "has been compacted" not in str(error):  # by an attempt whose response was lost
            raise
