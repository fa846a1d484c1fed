"""A scripted back end with a simulated clock. A run of minutes takes milliseconds, and repeats.

The `run` of a service and the command of a step are words with `;` between them:

    services    sleep S, compute S, exit CODE, say TEXT, ready, lead, resign
                range KEY, watch KEY, unwatch KEY, await KEY, put KEY [VALUE]
                lease KEY TTL           keeps the lease alive; `mark` does not
                copy KEY OTHER          a controller that compares both keys, and never ends
                copy-changes KEY OTHER  one that acts only on the changes that it sees
                copy-each KEY OTHER…    one with several copies. It writes B of A+B only after A
                copy-slowly KEY OTHER   one that also misses the changes during its write
                count KEY               writes the next number each second, and never ends
                first …, again …        only in the replica's first process, or in later ones
                third …                 only in its third process
                runs 1,3 …              only in these runs of the search
                failed …                only after a request has failed
                app-2 …                 only in that replica
    steps       sleep S, fail TEXT, has KEY, lacks KEY, set KEY VALUE, create KEY
                needs-app TEXT          fails while no service runs; so does `needs-webhook`
                ask …                   the first service does that, and reports its error
                … or … or …             the later parts only if the first has failed

A service retries a failed request, unless its `env` has ON_ERROR: exit or ON_ERROR: ignore.
"""

import json
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from math import inf
from threading import Event, Semaphore, Thread

from msgspec.structs import replace

from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import Record
from conclave.tools.explore.backend.cluster import Lease, RunCluster
from conclave.tools.explore.backend.etcd import EtcdBackend
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.objects.store import Store
from conclave.tools.scenario.errors import ExecFailed, ExecKilled
from conclave.tools.scenario.plan.step import Stop
from conclave.tools.scenario.secret.hiding import Secrets

EPOCH_S = 1e9
TICK_S = 0.1
REQUEST_S = 0.002


class SimulatedClock(Clock):
    """One thread runs at a time. When all of them wait, the time jumps to the first deadline."""

    def __init__(self):
        self._now_s = EPOCH_S
        self._waiting = []

    def now_s(self):
        return self._now_s

    def wait(self, event, most_s=inf):
        if not event.is_set():
            turn = self._enqueue(event, most_s)
            self._hand_over()
            turn.acquire()
        return event.is_set()

    def spawn(self, work):
        turn, outcome = self._enqueue(Event(), 0), Future()

        def run():
            turn.acquire()
            try:
                outcome.set_result(work())
            except BaseException as error:
                outcome.set_exception(error)
            self._hand_over()

        Thread(target=run, daemon=True).start()
        return outcome

    def _enqueue(self, event, most_s):
        self._waiting.append((event, self._now_s + max(most_s, 0), Semaphore(0)))
        return self._waiting[-1][2]

    def _hand_over(self):
        first = min(self._waiting, key=lambda it: -inf if it[0].is_set() else it[1])
        event, due_s, turn = first
        if not event.is_set():
            assert due_s < inf, "all threads wait without a limit"
            self._now_s = max(self._now_s, due_s)
        self._waiting.remove(first)
        turn.release()


def failure(line):
    return ExecFailed(f"exit code 1: {line}", ending="exit code 1", output=[line])


class Ended(Exception):
    """A process or a step was killed, or has exited."""


@dataclass
class Replica:
    name: str
    state: str = "stopped"
    exit: dict | None = None
    starts: int = 0
    leads: bool = False
    cpu_s: float = 0.0
    output: list = field(default_factory=list)
    ended: Event = field(default_factory=Event)


class ScriptedCluster(RunCluster):
    def __init__(self, scenario):
        self.scenario, self.clock = scenario, SimulatedClock()
        self._replicas = {name: Replica(name) for name in scenario.owners}
        self._keys, self._leases, self._revision = {}, {}, 1
        self._records, self._events, self._answers, self._works = [], [], [], []
        self._trap, self._points, self._kept = None, [], None
        self._held, self._released, self._closed = Event(), Event(), Event()
        self._rejects_until_s, self._refusals = 0.0, 0
        for name in (it for it in scenario.owners if scenario.plan_of(it).leads):
            self._spawn(self._check_leads, self._replicas[name])

    def close(self):
        self._closed.set()
        self._held.set()
        for work in self._works:
            self.clock.join(work)
            work.result()

    # What a run does.

    def attempt(self, step, is_late):
        if isinstance(step, Stop):
            return self.stop_all()
        killed = Event()
        work = self.clock.spawn(lambda: self._perform_or(step.command, killed))
        while not self.clock.join(work, TICK_S):
            if is_late():
                killed.set()
                raise ExecKilled("killed")
        work.result()
        return []

    def rows(self):
        rows = {it.name: {"state": it.state, "exit": it.exit} for it in self._replicas.values()}
        for name in self.scenario.drill.services:
            own = [it for it, service in self.scenario.owners.items() if service == name]
            leaders = [it for it in own if self._replicas[it].leads]
            rows[name] = rows.get(name, {}) | {"replicas": own, "leaders": leaders}
        return rows

    def events(self):
        return list(self._events)

    def promises(self, service):
        return {"leads": self._answers, "timeouts": []}

    def start(self, replica):
        own = self._replicas[replica]
        own.state, own.exit, own.ended, own.starts = "starting", None, Event(), own.starts + 1
        self._emit("service.starting", replica)
        self._spawn(self._run_program, own, own.ended)

    def kill(self, replica):
        self._end(self._replicas[replica], "exited", None)

    def stop_all(self):
        for each in self._replicas.values():
            self._end(each, "stopped", None)

    def reaches(self, replica, state, timeout_ms):
        states = ("exited", "stopped") if state == "down" else (state,)
        if self._replicas[replica].state not in states:
            self.clock.wait(Event(), timeout_ms / 1e3)
        return self._replicas[replica].state in states

    def log_of(self, replica, end=None):
        return []

    def output_of(self, replica):
        return self._replicas[replica].output, False

    def errors_of(self, replica):
        return []

    def start_hint(self, replica):
        return None

    def cpu_s(self, replicas):
        return sum(it.cpu_s for it in self._replicas.values() if it.name in replicas)

    def records(self):
        return sorted(self._records, key=lambda it: it.time_ms)

    def other_records(self):
        return []

    def set_trap(self, point, trap, occurrence=1, reject_ms=0.0, writes=(), **_):
        self._points = [Point("", verb, key) for verb, key, _ in writes] or [point]
        self._trap, self._left, self._reject_ms = trap, occurrence, reject_ms
        self._released, self._rejects_until_s = Event(), 0.0

    def held_calls(self, has_ended):
        while self.clock.wait(self._held) and not self._closed.is_set():
            self._held.clear()
            yield [it for it in self._events if it["type"] == "trap.held"][-1]

    def release_trap(self):
        self._released.set()

    def deliver_trap(self):
        apply, self._kept = self._kept, None
        return apply is not None and apply()

    def write_unrelated_key(self):
        self._revision += 1

    def living_leases(self, ids):
        now_s, leases = self.clock.now_s(), ((it, *self._leases[it]) for it in ids)
        return [
            Lease(ID=number, TTL=int(end_s - now_s), grantedTTL=ttl_s, keys=[key.encode()])
            for number, key, ttl_s, end_s in leases
            if end_s > now_s
        ]

    def revoke(self, lease):
        self._leases[lease.ID][2] = 0
        return True

    def end_elections(self, replica, *, at_once):
        return 0.0

    def secrets(self):
        return Secrets()

    # The steps and the programs.

    def _perform_or(self, command, killed):
        first, *others = command.split(" or ")
        try:
            self._perform_step(first, killed)
        except ExecFailed:
            if not others:
                raise
            self._perform_step(";".join(others), killed)

    def _perform_step(self, command, killed):
        for words in command.split(";"):
            match words.split():
                case ["sleep", seconds]:
                    self._sleep(killed, float(seconds))
                case ["needs-app" | "needs-webhook" as verb, *text]:
                    if all(each.state != "running" for each in self._replicas.values()):
                        self._refusals += verb == "needs-webhook"
                        raise failure(" ".join(text))
                case ["set", key, value]:
                    self._write(key, value)
                case ["create", key] if self._read(key) is None:
                    self._write(key, "1")
                case ["has" | "lacks" as verb, key] if (self._read(key) is None) == (
                    verb == "lacks"
                ):
                    pass
                case ["ask", *rest] if self._ask(next(iter(self._replicas.values())), rest):
                    pass
                case _:
                    raise failure(words.strip().removeprefix("fail "))

    def _ask(self, replica, words):
        with suppress(Ended):
            return replica.state == "running" and self._act(replica, replica.ended, words)
        return False

    def _run_program(self, replica, ended):
        self._sleep(ended, REQUEST_S)
        if not self.scenario.plan_of(replica.name).ready:
            self._act(replica, ended, ["ready"])
        for words in self.scenario.plan_of(replica.name).run.split(";"):
            while not self._act(replica, ended, words.split()) and self._retries(replica):
                self._sleep(ended, TICK_S)

    def _retries(self, replica):
        on_error = self.scenario.plan_of(replica.name).env.get("ON_ERROR")
        if on_error == "exit":
            self._act(replica, replica.ended, ["exit", "1"])
        return on_error is None

    def _act(self, replica, ended, words):
        """Return False if a request has failed."""
        match words:
            case ["first" | "again" as when, *rest]:
                is_due = (replica.starts == 1) == (when == "first")
                return not is_due or self._act(replica, ended, rest)
            case ["runs", numbers, *rest]:
                return str(self.number) not in numbers.split(",") or self._act(replica, ended, rest)
            case ["await", key]:
                while self._read(key) is None:
                    self._sleep(ended, TICK_S)
            case ["third", *rest]:
                return replica.starts != 3 or self._act(replica, ended, rest)
            case [name, *rest] if name in self._replicas:
                return name != replica.name or self._act(replica, ended, rest)
            case ["sleep", seconds]:
                self._sleep(ended, float(seconds))
            case ["compute", seconds]:
                for _ in range(round(float(seconds) / TICK_S)):
                    self._sleep(ended, TICK_S)
                    replica.cpu_s += TICK_S
            case ["exit", code]:
                self._end(replica, "exited", int(code))
                raise Ended
            case ["say", *text]:
                replica.output.append(" ".join(text))
            case ["failed", *rest]:
                has_failed = any(each.outcome == "error" for each in self._records)
                return not has_failed or self._act(replica, ended, rest)
            case ["ready"]:
                replica.state = "running"
                self._emit("service.ready", replica.name)
            case ["lead" | "resign" as verb]:
                replica.leads = verb == "lead"
            case ["range" | "watch" | "unwatch" as verb, key]:
                return self._send(replica, ended, verb, key)
            case ["put", key, *value]:
                text = value[0] if value else "1"
                return self._send(replica, ended, "put", key, lambda: self._write(key, text), text)
            case ["lease" | "mark" as verb, key, ttl]:
                number = len(self._leases) + 1
                self._leases[number] = [key, int(ttl), 0]
                self._write(key, "1")
                self._renew(replica, ended, "grant", number)
                if verb == "lease":
                    self._renew(replica, ended, "keep-alive", number)
                    self._spawn(self._keep_alive, replica, ended, number)
            case ["copy" | "copy-changes" | "copy-slowly" as verb, key, other]:
                self._copy(replica, ended, key, other, verb)
            case ["count", key]:
                while self._act(replica, ended, ["put", key, str(int(self._read(key) or 0) + 1)]):
                    self._sleep(ended, 1.0)
            case ["copy-each", key, *others]:
                self._copy_each(replica, ended, key, others)
            case _:
                raise AssertionError(f"unknown words: {words}")
        return True

    def _copy(self, replica, ended, key, other, how):
        seen = self._read(key)
        while True:
            value = self._read(key)
            is_due = value != (self._read(other) if how == "copy" else seen)
            if is_due and (
                self._act(replica, ended, ["put", other, value]) or not self._retries(replica)
            ):
                seen = self._read(key) if how == "copy-slowly" else value
            self._sleep(ended, TICK_S / 2)

    def _copy_each(self, replica, ended, key, others):
        while True:
            value = self._read(key)
            for chain in (each.split("+") for each in others):
                for other in chain if self._read(chain[0]) != value else ():
                    while not self._act(replica, ended, ["put", other, value]):
                        self._sleep(ended, TICK_S)
            self._sleep(ended, TICK_S / 2)

    def _keep_alive(self, replica, ended, number):
        while True:
            self._sleep(ended, self._leases[number][1] / 3)
            if not self._renew(replica, ended, "keep-alive", number) and not self._retries(replica):
                return

    def _renew(self, replica, ended, verb, number):
        lease = self._leases[number]

        def renew():
            lease[2] = self.clock.now_s() + lease[1]

        return self._send(replica, ended, verb, "", renew, lease=f"{number:x}", ttl_s=lease[1])

    def _check_leads(self, replica):
        while True:
            now_ms = self.clock.now_ms()
            self._answers.append((replica.name, now_ms, now_ms, replica.leads))
            self._sleep(self._closed, self.scenario.plan_of(replica.name).leads.every_ms / 1e3)

    def _end(self, replica, state, code):
        """`code` is None if the run has ordered the end."""
        if replica.state not in ("starting", "running"):
            replica.state = state
            return
        exit_ = {"code": code, "signal": None, "expected": code is None, "reason": "", "detail": ""}
        replica.state, replica.exit, replica.leads = state, exit_, False
        replica.ended.set()
        self._emit("service.exited", replica.name, log_offset=0, **exit_)
        if code is not None and self.scenario.plan_of(replica.name).restart != "never":
            replica.state = "backoff"
            self._spawn(self._restart, replica)

    def _restart(self, replica):
        self._sleep(self._closed, 3 * TICK_S)
        if replica.state == "backoff":
            self.start(replica.name)

    # The server and its proxy.

    def _send(self, replica, ended, verb, key, apply=lambda: None, content="", **more):
        self._sleep(ended, REQUEST_S)
        fields = {"service": replica.name, "member": "n1", "content": content, **more}
        fields |= self._address(verb, key, replica)

        def record(time_ms, outcome):
            took_ms, revision = self.clock.now_ms() - time_ms, self._revision
            times = {"time_ms": time_ms, "took_ms": took_ms, "revision": revision}
            injected = self._trap if outcome == "error" else ""
            self._records.append(Record(outcome=outcome, injected=injected, **times, **fields))
            return outcome == "ok"

        sent_ms = self.clock.now_ms()
        is_point = any(it.fits(fields["verb"], fields["key"]) for it in self._points)
        if is_point and self.clock.now_s() < self._rejects_until_s:
            return record(sent_ms, "error")
        if is_point:
            self._left -= 1
        trap, released = self._trap if is_point and self._left == 0 else None, self._released
        if trap in (None, "crash", "lost"):
            apply()
        if trap:
            request = {name: fields[name] for name in ("verb", "key", "content")}
            self._emit("trap.held", replica.name, time_ms=sent_ms, path="", **request)
            self._held.set()
            while not (released.is_set() or ended.is_set()):
                self.clock.wait(released, TICK_S / 10)
            self._rejects_until_s = self.clock.now_s() + self._reject_ms / 1e3
        if trap == "delay":
            apply()
        elif trap == "late":
            self._kept = lambda: apply() or record(self.clock.now_ms(), "ok")
        is_ok = record(sent_ms, "ok" if trap in (None, "crash", "delay") else "error")
        if ended.is_set():
            raise Ended
        return is_ok

    def _address(self, verb, key, replica):
        return {"verb": verb, "key": key}

    def _read(self, key):
        ends_s = [end_s for own, _, end_s in self._leases.values() if own == key]
        return None if ends_s and max(ends_s) <= self.clock.now_s() else self._keys.get(key)

    def _write(self, key, value):
        self._keys[key] = value
        self._revision += 1

    def _emit(self, kind, replica, **fields):
        self.clock.wait(Event(), REQUEST_S)  # a timestamp has whole milliseconds
        moment = datetime.fromtimestamp(self.clock.now_s(), UTC)
        when = {"ts": rfc3339(moment), "t_ms": self.clock.now_ms()}
        self._events.append({"type": kind, "node": replica, **when, **fields})

    def _sleep(self, ended, seconds):
        if self.clock.wait(ended, seconds):
            raise Ended

    def _spawn(self, work, *arguments):
        def run():
            with suppress(Ended):
                work(*arguments)

        self._works.append(self.clock.spawn(run))


class ScriptedKube(ScriptedCluster, KubeCluster):
    """Each key is a ConfigMap. `db` has a phase, or a condition as TYPE=STATUS=REASON."""

    def __init__(self, scenario, clean_runs, own_values):
        super().__init__(scenario)
        self.clean_runs, self.own_values = clean_runs, own_values
        self._store, self._watch_error = Store({}, date(2001, 9, 9)), None

    def set_up(self, perform):
        RunCluster.set_up(self, perform)

    def resync(self):
        """The controllers poll."""

    def log_sizes(self):
        return {}

    def failed_connections(self):
        return []

    def is_at_rest(self):
        return True

    def cut_off(self, replica):
        return False

    def webhook_refusals(self):
        return self._refusals

    def _metrics(self):
        return ""

    def _address(self, verb, key, replica):
        verb = {"put": "patch", "range": "list", "unwatch": "end"}.get(verb, verb)
        key = f"configmaps/default/{key}" if verb == "patch" else key
        connection = hash((replica.name, replica.starts, key))
        return {"verb": verb, "key": key, "protocol": "kubernetes", "connection": connection}

    def _write(self, key, value):
        super()._write(key, value)
        metadata = {"name": key, "namespace": "default", "uid": key}
        stored = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": metadata,
            "data": {"v": value},
        }
        if key == "db":
            condition = dict(zip(("type", "status", "reason"), value.split("="), strict=False))
            status = {"conditions": [condition]} if "=" in value else {"phase": value}
            stored |= {"data": {}, "status": {} if value == "1" else status}
        self._store.apply(key.encode(), json.dumps(stored).encode(), self._revision)

    def _end(self, replica, state, code):
        for watch in [
            it for it in self._records if (it.service, it.verb) == (replica.name, "watch")
        ]:
            self._records.append(replace(watch, verb="end", time_ms=self.clock.now_ms()))
        super()._end(replica, state, code)


class ScriptedBackend(EtcdBackend):
    """`seconds` has the simulated duration of each run."""

    def __init__(self, scenario, workspace):
        super().__init__(scenario, workspace)
        self.seconds = []

    @contextmanager
    def open_run(self):
        if self.scenario.drill.kubernetes:
            cluster = ScriptedKube(self.scenario, self.clean_runs, self.own_values)
        else:
            cluster = ScriptedCluster(self.scenario)
        cluster.number = len(self.seconds) + 1
        yield cluster
        self.seconds.append(cluster.clock.now_s() - EPOCH_S)
        cluster.close()
