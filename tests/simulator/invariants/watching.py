"""Watchers get all events once and in order, and leases match their keys.

The clients' histories are checked separately. These checks see a failure as soon as it happens
inside a member. Source: etcd's watch guarantees; `node.watch.hub`.
"""

from __future__ import annotations

from collections.abc import Sequence

from conclave.node.machine.answer import Answer, Event
from conclave.node.proto import rpc
from conclave.node.watch.watcher import Watcher
from tests.simulator.invariants.state import readable
from tests.simulator.invariants.tap import Check, Subject
from tests.simulator.observer import fail
from tests.support.machine import lease_keys


class Watching(Check):
    """The part of invariant 9 about watches."""

    def began(self, subject: Subject) -> None:
        subject.facts["cursors"] = {}
        subject.facts["published"] = subject.parts.hub.revision
        subject.facts["history"] = machine = subject.parts.machine
        # A long change is written before it is published, and a crash can come between the two.
        revision = machine.revision
        if revision > 1 and revision not in self.ledger.events and not subject.on_disk.damaged:
            self.ledger.events[revision] = list(machine.events(revision, revision + 1))

    def adopted(self, subject: Subject) -> None:
        subject.facts["published"] = subject.parts.hub.revision

    def published(self, subject: Subject, events: Sequence[Event]) -> None:
        revision = events[0].revision
        if revision != subject.facts["published"] + 1:
            fail("a revision was not published", member=subject.id, revision=revision)
        subject.facts["published"] = revision
        reported = [(event.key, event.deleted, event.kv) for event in events]
        known = self.ledger.events.setdefault(revision, events)
        if [(event.key, event.deleted, event.kv) for event in known] != reported:
            fail("a revision with other events elsewhere", member=subject.id, revision=revision)

    def turned(self, subject: Subject) -> None:
        parts = subject.parts
        if parts.machine.revision != subject.facts["published"] and not parts.disk.installing:
            fail("the machine is ahead of the hub", member=subject.id, to=parts.machine.revision)

    def watched(self, subject: Subject, watcher: Watcher) -> None:
        subject.facts["cursors"][watcher] = watcher.next_revision

    def events_sent(self, subject: Subject, watcher: Watcher, events: Sequence[Event]) -> None:
        cursors = subject.facts["cursors"]
        first, last = cursors[watcher], events[-1].revision
        lo, hi = watcher.selection.interval
        compacted = subject.parts.machine.compact_revision
        expected = [
            (event.revision, event.key)
            for event in self.ledger.history(max(first, compacted + 1), last + 1)
            if lo <= event.key and (hi is None or event.key < hi) and wants(watcher, event)
        ]
        found = [(e.revision, e.key) for e in events]
        if [row for row in found if row[0] > compacted] != expected or found[0][0] < first:
            fail(
                "a watcher is told other events than there were",
                member=subject.id,
                since=first,
                reported=found,
                expected=expected,
            )
        cursors[watcher] = last + 1


class Leases(Check):
    """Keys with a lease end with it, and each lease knows its keys."""

    def looked(self, subjects: Sequence[Subject]) -> None:
        for subject in [subject for subject in subjects if readable(subject)][:1]:
            machine = subject.parts.machine
            answer = machine.range(rpc.RangeRequest(key=b"\0", range_end=b"\0"))
            if not isinstance(answer, Answer):
                continue
            attached: dict[int, list[bytes]] = {lease.id: [] for lease in machine.leases()}
            for found in rpc.RangeResponse.FromString(answer.body).kvs:
                if found.lease and found.lease not in attached:
                    fail("a key outlived its lease", member=subject.id, key=found.key)
                if found.lease:
                    attached[found.lease].append(found.key)
            for lease, keys in attached.items():
                if lease_keys(machine, lease) != sorted(keys):
                    fail("a lease does not know its keys", member=subject.id, lease=lease)


def wants(watcher: Watcher, event: Event) -> bool:
    """Whether the watcher has asked for this kind of event."""
    return watcher.selection.deletes if event.deleted else watcher.selection.puts
