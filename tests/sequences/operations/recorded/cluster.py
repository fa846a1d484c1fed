"""A cluster with scheduled backups, its only writer, and the comparison of restored states."""

import json
import os
import re
import signal
import time
from contextlib import suppress
from typing import NamedTuple

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import kv, rpc
from tests.sequences.operations.connected.snapshot import buckets_of
from tests.sequences.operations.plan import Dice
from tests.sequences.operations.recorded.record import Key, Record, keys_of
from tests.sequences.operations.shell import WORK, Shell, Violation
from tests.support.host_loss import everything
from tests.support.polling import pauses

COUNTER = b"counter"
"""Each transaction writes it, and is guarded by it. So a repetition has no effect."""
SAMPLES = 3


def keys_in(buckets: dict) -> dict[bytes, Key]:
    """The keys of a snapshot at its last revision."""
    live = {}
    for place, stored in buckets[b"key"].items():
        pair = kv.KeyValue.FromString(stored)
        live[pair.key] = None if place[17:] or not pair.key else pair
    return keys_of(filter(None, live.values()))


def has_lease(client: EtcdClient, lease: int) -> bool:
    """A member lists what it has applied, so a linearizable read comes first."""
    client.linearizable_header()
    return lease in client.leases()


class Setup(NamedTuple):
    engine: str
    """conclave, etcd or connected."""
    size: int
    is_remote: bool
    is_encrypted: bool
    every: str
    keep: str


class Cluster:
    def __init__(self, shell: Shell, setup: Setup, dice: Dice, etcd: str) -> None:
        self.shell, self.setup, self.dice, self._etcd = shell, setup, dice, etcd
        self.destination = "s3://backups/prod" if setup.is_remote else "backups"
        self.identity = " --identity key.txt" if setup.is_encrypted else ""
        self.record = Record(1)
        self.leases: dict[int, int] = {}
        """The TTLs of all that were granted."""
        self.live_leases: set[int] = set()
        self.users: set[bytes] = set()
        self.unsaved: set[int] = set()
        """The revisions that were compacted while no supervisor ran."""
        self._endpoints = ["127.0.0.1:23791"]

    @property
    def schedule(self) -> str:
        setup = self.setup
        options = f"--backup-every {setup.every} --backup-keep {setup.keep} --backup-lag 1s"
        options += f" --backup-to {self.destination}"
        if setup.is_encrypted:
            options += ' --backup-encrypt-to "$(age-keygen -y key.txt)"'
        return options

    def start(self, *options: str) -> None:
        """Create the cluster or the connection."""
        setup = self.setup
        command = f"up {setup.size} --engine {setup.engine} --election-timeout 1000 --bcrypt-cost 4"
        if setup.engine == "connected":
            command = f"connect prod --endpoints {self._endpoints[0]} --allow-maintenance"
        elif setup.engine == "etcd" and self._etcd:
            command += f" --etcd {self._etcd}"
        self.shell.require(f"conclave {command} -q {self.schedule} {' '.join(options)}")
        self._endpoints = self.document("status")["endpoints"]

    def document(self, command: str) -> dict:
        result = self.shell.run(f"conclave {command} --json > tmp/result")
        if result.code:
            raise Violation(f"a command fails without a fault: {command}")
        return json.loads((WORK / "tmp/result").read_text())

    def _backups(self) -> dict:
        return json.loads(self.shell.query("conclave status --json 2>/dev/null").output)["backups"]

    def kill_supervisor(self) -> None:
        """Its nodes and its workers exit with it."""
        self.shell.script.append("# kill -KILL the supervisor")
        os.kill(self.document("status")["supervisor"]["pid"], signal.SIGKILL)
        self.shell.require("while conclave status &>/dev/null; [ $? != 3 ]; do sleep 0.1; done")

    def request(self, send):
        """Repeat a request until a member responds."""
        for pause_s in pauses(self.shell.timeout_s):
            endpoints = self.dice.sample(self._endpoints, len(self._endpoints))
            with suppress(ClientError), EtcdClient(endpoints, timeout_s=2) as client:
                return send(client)
            time.sleep(pause_s)
        raise Violation("the cluster refuses a request")

    def write(self) -> None:
        """Send some transactions, and change leases and users."""
        dice, first = self.dice, self.record.revision
        for _ in range(dice.pick(1, 5, 40)):
            if dice.chance(15):
                self._grant(len(self.leases) + 1, dice.randrange(1_000, 9_000))
            if dice.chance(10) and self.live_leases:
                self._revoke(dice.choice(sorted(self.live_leases)))
            if dice.chance(3):
                self._add_user(f"user{len(self.users)}")
            names = dice.sample([b"k%d" % each for each in range(30)], dice.pick(1, 1, 2, 9))
            self._commit({name: None if dice.chance(25) else self._value() for name in names})
        self.shell.script.append(f"# write the revisions {first + 1} to {self.record.revision}")

    def _value(self) -> tuple[bytes, int]:
        lease = self.dice.pick(0, 0, *sorted(self.live_leases)[-1:])
        return self.dice.randbytes(self.dice.pick(0, 8, 8, 300, 20_000)), lease

    def _commit(self, writes: dict) -> None:
        last = self.record.now.get(COUNTER)
        guard = rpc.Compare(
            key=COUNTER, target="MOD", mod_revision=last.mod_revision if last else 0
        )
        writes |= {COUNTER: (b"", 0)}
        operations = [
            rpc.RequestOp(request_put=rpc.PutRequest(key=name, value=write[0], lease=write[1]))
            if write
            else rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=name))
            for name, write in writes.items()
        ]
        self.request(lambda client: client.txn(rpc.TxnRequest(compare=[guard], success=operations)))
        self.record.commit(writes)

    def _grant(self, lease: int, ttl_s: int) -> None:
        self.request(lambda client: has_lease(client, lease) or client.lease_grant(ttl_s, lease))
        self.leases[lease] = ttl_s
        self.live_leases.add(lease)

    def _revoke(self, lease: int) -> None:
        self.request(lambda client: has_lease(client, lease) and client.lease_revoke(lease))
        self.live_leases.remove(lease)
        self.record.commit({name: None for name, e in self.record.now.items() if e.lease == lease})

    def _add_user(self, name: str) -> None:
        def add(client: EtcdClient) -> None:
            try:
                client.change_auth("UserAdd", rpc.AuthUserAddRequest(name=name, password=name))
            except ClientError as error:
                if "already exists" not in str(error):
                    raise

        self.request(add)
        self.users.add(name.encode())

    def compact(self) -> None:
        self.shell.script.append(f"# compact at revision {self.record.revision}")
        self._commit({})
        with suppress(ClientError), EtcdClient(self._endpoints) as client:
            client.compact(self.record.revision)

    def adopt(self, source: int) -> None:
        """Check the cluster after a restore, and take its leases and users."""
        self.shell.require("conclave wait healthy -q")
        buckets = buckets_of(self.request(lambda client: b"".join(client.snapshot())))
        self.live_leases = {int.from_bytes(each, "big") for each in buckets[b"lease"]}
        self.users = set(buckets[b"authUsers"])
        self.record.restore(source, self.request(EtcdClient.status).header.revision)
        self.check_served()

    def check_served(self) -> None:
        revision = self.record.revision
        found = keys_of(self.request(lambda client: everything(client, revision)))
        if error := self.record.error_in(revision, found):
            raise Violation(f"the cluster has other keys: {error}")

    def await_saved(self) -> None:
        """Wait without a command that would hurry the recorder."""
        began_s = time.monotonic()
        for pause_s in pauses(self.shell.timeout_s + 30):  # a retry may wait that long
            asked_s, found = time.monotonic(), self._backups()
            if found["lag_ms"] / 1e3 < asked_s - began_s and found["newest"]:
                if found["revision"] != self.record.revision:
                    raise Violation(f"the lag is low, but the backups end at {found['revision']}")
                return
            time.sleep(pause_s)
        raise Violation(f"the changes are not saved: {found['error']}")

    def restorable(self) -> list[int]:
        """The revisions that `snapshot ls` shows."""
        listed = self.document(f"snapshot ls {self.destination}")
        found = {each["revision"] for each in listed["snapshots"]}
        for each in listed["periods"]:
            found |= {*range(each["first_revision"], each["last_revision"] + 1)}
        if self.setup.keep == "auto" and (lost := self.record.states.keys() - found - self.unsaved):
            raise Violation(f"no backup has the revisions {sorted(lost)}")
        return sorted(found)

    def check(self) -> None:
        """Compare the newest state and some earlier ones with the record."""
        self.await_saved()
        buckets = self._check_state(self.record.revision, "")
        leases = {int.from_bytes(each, "big") for each in buckets[b"lease"]}
        if differing := leases ^ self.live_leases | set(buckets[b"authUsers"]) ^ self.users:
            raise Violation(f"the newest state differs in the leases or users {differing}")
        for revision in self.dice.choices(self.restorable(), k=SAMPLES):
            self._check_state(revision, f"--rev {revision}")

    def _check_state(self, revision: int, option: str) -> dict:
        command = f"conclave snapshot save tmp/state.db --from {self.destination} {option}"
        result = self.shell.run(f"rm -f tmp/state.db; {command}{self.identity} -q")
        if result.code and option and revision not in self.restorable():
            return {}  # the schedule has deleted it meanwhile
        if result.code == 2 and option and "had ended before its TTL" in result.output:
            # The list cannot show such a lease, so the nearest candidate has to be exact.
            nearest = int(re.search(r"--rev (\d+)  #", result.output)[1])
            return self._check_state(nearest, f"--rev {nearest}")
        if result.code:
            raise Violation(f"revision {revision} is listed, but cannot be restored")
        buckets = buckets_of((WORK / "tmp/state.db").read_bytes())
        found = keys_in(buckets)
        if error := self.record.error_in(revision, found):
            raise Violation(f"revision {revision} is restored with other keys: {error}")
        for lease in {each.lease for each in found.values()} - {0}:
            if lease.to_bytes(8, "big") not in buckets[b"lease"]:
                raise Violation(f"revision {revision} lacks the lease {lease} of a key")
        return buckets
