"""The proxy on a thread of the test, with one tap `app` in front of one member `a`.

with ServedProxy(member.address, tmp_path) as proxy:
    EtcdClient([proxy.endpoint]).put(...)
    assert proxy.records()[-1].verb == "put"
"""

from __future__ import annotations

import asyncio
import json
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from queue import Queue
from secrets import token_hex
from threading import Thread

import msgspec
import uvloop

from conclave.cluster.host.trace_file import read_trace
from conclave.cluster.model.point import Point, Trap
from conclave.cluster.model.trace import CONNECT, DISCONNECT
from conclave.cluster.resources.ports import reserve
from conclave.cluster.resources.shared_memory import SharedMemory
from conclave.cluster.traffic.plan import Member, Order, Plan, Tap
from conclave.cluster.traffic.proxy import Proxy
from conclave.node.faults.schema import CLIENTS, DOWN, LinkFault, encode_faults
from conclave.transport.mesh.fault import Impairment
from conclave.transport.shared_memory.document import DocumentWriter, create_document

HOST, MEMBER_ID, SOURCE = "127.0.0.1", 0xA1, "127.1.0.1"
DEADLINE_S = 60.0


def answer_fault(answer, *, count=0, source=SOURCE):
    """`link app-a --answer`, as the supervisor publishes it."""
    return LinkFault(
        id=1,
        sender=CLIENTS,
        to=MEMBER_ID,
        impairment=Impairment(count=count),
        service=DOWN,
        source=source,
        answer=answer,
        tickets=token_hex(8),
    )


class ServedProxy:
    def __init__(self, member, directory, *, permission=None, tls=None, files=None):
        """`tls` is what the proxy shows to services, and `files` what it shows to the member."""
        self._exits = ExitStack()
        memory = self._exits.enter_context(closing(SharedMemory()))
        plan_path = memory.create("proxy", "plan", create_document)
        faults_path = memory.create("proxy", "faults", create_document)
        self._plans, self._faults = DocumentWriter(plan_path), DocumentWriter(faults_path)
        (port,) = self._exits.enter_context(closing(reserve(HOST, [0]))).ports
        self.endpoint = f"{'https://' if tls else ''}{HOST}:{port}"
        self.path = directory / "trace.jsonl"
        tap = Tap(
            name="app",
            ports={"a": port},
            addresses=(HOST,),
            host=HOST,
            trace_path=str(self.path),
            source=SOURCE,
            tls=files,
        )
        self.plan = Plan(members=(Member(name="a", id=MEMBER_ID, endpoint=member),), taps=(tap,))
        self._order = Order(
            plan_path=plan_path,
            faults_path=faults_path,
            log_path="",
            tls=tls,
            permission=permission,
        )
        self.reports = []
        self.errors = []
        self._applied = Queue()
        self._delivered = Queue()

    def __enter__(self):
        self._loop = loop = uvloop.new_event_loop()
        loop.set_exception_handler(lambda _, context: self.errors.append(context))
        self._proxy = Proxy(self._order, self._report)
        self._working = loop.create_task(self._proxy.work())
        self._thread = Thread(target=loop.run_until_complete, args=[asyncio.wait([self._working])])
        self._thread.start()
        self.change()
        return self

    def __exit__(self, *_):
        self._loop.call_soon_threadsafe(self._working.cancel)
        self._thread.join()
        self._loop.run_until_complete(asyncio.sleep(0.05))  # the connections end
        self._loop.close()
        self._exits.close()
        assert self._working.cancelled()
        assert not self.errors

    def _report(self, event, **facts):
        if event == "flushed":
            self._applied.put(facts["number"])
        elif event == "delivered":
            self._delivered.put(facts["responded"])
        elif event != "applied":
            self.reports.append({"event": event, **facts})

    def change(self, **fields):
        """Post a plan, and wait until it is in force."""
        self.plan = msgspec.structs.replace(self.plan, flushes=self.plan.flushes + 1, **fields)
        self._plans.post(msgspec.msgpack.encode(self.plan))
        self._loop.call_soon_threadsafe(self._proxy.news.set)
        assert self._applied.get(timeout=DEADLINE_S) == self.plan.flushes

    def set_state(self, state):
        self.change(members=(msgspec.structs.replace(self.plan.members[0], state=state),))

    def set_faults(self, *faults):
        self._faults.post(encode_faults(faults))

    def set_trap(self, fault, verb, key="", occurrence=1, *, replicas=("app",), **more):
        number = self.plan.trap.number + 1 if self.plan.trap else 1
        point = Point("app", verb, key, occurrence)
        self.change(trap=Trap(number=number, point=point, replicas=replicas, fault=fault, **more))

    def release_trap(self):
        self.change(trap=msgspec.structs.replace(self.plan.trap, released=True))

    def deliver_trap(self):
        """Returns whether the member has responded."""
        self.change(deliveries=self.plan.deliveries + 1)
        return self._delivered.get(timeout=DEADLINE_S)

    def post(self, path, document):
        """Send a request to the JSON gateway; returns its HTTP status and its document."""
        with closing(HTTPConnection(self.endpoint, timeout=DEADLINE_S)) as http:
            body = None if document is None else json.dumps(document)
            http.request("GET" if body is None else "POST", path, body)
            response = http.getresponse()
            return response.status, json.load(response)

    def until(self, verb, outcome=None):
        """Wait for a record, and return the first one."""
        deadline = time.monotonic() + DEADLINE_S
        while True:
            for each in self.records(connections=verb in (CONNECT, DISCONNECT)):
                if each.verb == verb and outcome in (None, each.outcome):
                    return each
            assert time.monotonic() < deadline, self.path.read_text()
            time.sleep(0.01)

    def records(self, *, connections=False):
        """The trace so far, by default without the records of connections."""
        self.change()
        found = read_trace(self.path)
        return [each for each in found if (each.verb in (CONNECT, DISCONNECT)) == connections]
