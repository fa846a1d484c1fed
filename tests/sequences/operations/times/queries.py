"""Draws queries, follows the candidates of refusals, and counts and reports the outcomes."""

import time
from collections import Counter
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import NamedTuple

from tests.sequences.operations.plan import Dice
from tests.sequences.operations.shell import WORK
from tests.sequences.operations.times import summary
from tests.sequences.operations.times.cluster import TimedCluster
from tests.sequences.operations.times.routes import Reply, Request, by_command, by_python, by_socket
from tests.sequences.operations.times.truth import DAMAGE, DIRECTORY, LIVE, OWN, Query, Truth

COMMAND_PERCENT = 8
"""A command costs as much CPU time as many calls of the socket."""


class Disturbance(NamedTuple):
    name: str
    first_s: float
    last_s: float


def spelled(reading_s: float) -> str:
    return datetime.fromtimestamp(reading_s, UTC).isoformat(timespec="microseconds")[:-6] + "Z"


def clock_time(moment_s: float) -> str:
    return spelled(moment_s)[11:23]


class Asker:
    def __init__(self, cluster: TimedCluster, reader: TimedCluster, truth: Truth, dice: Dice):
        """`reader` is a cluster of another home, which only lends its socket."""
        self._cluster, self._reader, self._truth, self._dice = cluster, reader, truth, dice
        self._shell, self._new_host = cluster.shell, cluster.shell.in_home("new")
        self._identity = str(WORK / "key.txt") if cluster.setup.is_encrypted else None
        destination = cluster.destination
        self.directory = destination if cluster.setup.is_remote else str(WORK / destination)
        self.disturbances: list[Disturbance] = []
        self.tally: Counter = Counter()
        self.saved_s = 0.0
        """When the last write began that is known to be saved."""
        self.has_failed_member = False
        self.is_verified = False
        """Whether `snapshot verify` has run since a file was damaged."""
        self._replies: list[tuple[Query, Reply]] = []
        self._followed: dict[str, tuple[int, Reply]] = {}
        """By their texts, so that equal candidates run once between two evaluations."""

    def ask_past(self, count: int) -> None:
        """Half of the times are inside a disturbance."""
        dice = self._dice
        for _ in range(count):
            first_s, last_s = self.disturbances[0].first_s - 1, self.saved_s
            if dice.chance(50):
                _, first_s, end_s = dice.pick(self.disturbances[-1], dice.choice(self.disturbances))
                last_s = min(last_s, end_s)
            source = dice.pick(LIVE, OWN, DIRECTORY, DIRECTORY)
            self._ask_at(dice.uniform(first_s, last_s), source, is_remote=dice.chance(50))

    def ask_present(self, *sources: str) -> None:
        """Ask the running supervisor about the last seconds, which may be unsaved."""
        for source in sources:
            self._ask_at(time.time() - self._dice.uniform(0, 2.5), source, is_remote=False)
        self.ask_newest(self._dice.pick(OWN, DIRECTORY), is_remote=False)

    def ask_newest(self, source: str, *, is_remote: bool) -> None:
        self._ask(Query(source, None, time.time()), self._route(source, is_remote))

    def ask_listed(self, count: int) -> None:
        dice = self._dice
        listed = self._cluster.call("snapshot.list")
        if "error" in listed:
            self._shell.report(f"snapshot ls fails: {listed['error']['message']}")
            return
        periods = [each for each in listed["result"]["periods"] if each["first_time"]]
        for period in dice.choices(periods, k=count if periods else 0):
            ends = [
                datetime.fromisoformat(period[f"{e}_time"]).timestamp() for e in ("first", "last")
            ]
            reading_s = dice.choice(ends) if dice.chance(30) else dice.uniform(*ends)
            history = period.get("history") if dice.chance(40) else None
            if reading_s < self._truth.clock.reading_at(time.time()):
                query = Query(DIRECTORY, reading_s, time.time(), True, history)
                self._ask(query, self._route(DIRECTORY, is_remote=False))

    def ask_new_host(self) -> None:
        _, first_s, last_s = self._dice.choice(self.disturbances)
        reading_s = self._past_reading(self._dice.uniform(first_s - 1, last_s))
        route = partial(by_command, self._new_host, "up", self._dice.chance(50))
        self._ask(Query(DIRECTORY, reading_s, time.time()), route)

    def _past_reading(self, moment_s: float) -> float:
        """After a step back, a reading may be in the future, which is no valid time."""
        clock = self._truth.clock
        now_s = clock.reading_at(time.time())
        past = [each for each in (clock.reading_at(moment_s), moment_s) if each <= now_s]
        return past[0] if past else clock.reading_at(self.saved_s)

    def _ask_at(self, moment_s: float, source: str, *, is_remote: bool) -> None:
        query = Query(source, self._past_reading(moment_s), time.time())
        self._ask(query, self._route(source, is_remote))

    def _route(self, source: str, is_remote: bool) -> Callable[[Request], Reply]:
        dice = self._dice
        cluster = self._reader if is_remote and source == DIRECTORY else self._cluster
        methods = ["kv.get"] * 3
        if cluster is self._cluster and not self.has_failed_member:  # it needs a leader at once
            methods += ["kv.restore"]
        if source != LIVE:
            methods += ["snapshot.save", "snapshot.save", "snapshot.status"]
        method = dice.choice(methods)
        is_simple = method in ("kv.get", "snapshot.save")
        if dice.chance(COMMAND_PERCENT):
            return partial(by_command, cluster.shell, method, dice.chance(50) or not is_simple)
        has_true_clock = len(self._truth.clock.steps) == 1  # as this process has
        if dice.chance(25) and is_simple and cluster is self._cluster and has_true_clock:
            return partial(by_python, method)
        return partial(by_socket, cluster, method)

    def _ask(self, query: Query, route: Callable[[Request], Reply]) -> None:
        source = {LIVE: None, OWN: "latest", DIRECTORY: self.directory}[query.source]
        at = None if query.reading_s is None else spelled(query.reading_s)
        reply = route(Request(source, at, self._identity, query.history))
        self._replies.append((query._replace(took_s=time.time() - query.asked_s), reply))
        for offer in reply.offers or ():
            if offer.text not in self._followed:
                followed = offer.follow()
                text = f"{followed.text}\n  offered by: {reply.text}"
                self._followed[offer.text] = offer.revision, followed._replace(text=text)

    def evaluate(self) -> None:
        """Check the replies so far. Their writes and gaps have to be over."""
        for query, reply in self._replies:
            self._evaluate(query, reply)
        for revision, reply in self._followed.values():
            self.tally[summary.COMMANDS] += 1
            error = reply.message or self._truth.error_in_candidate(revision, reply.state)
            if error:
                self.tally[summary.FAILED_COMMANDS] += 1
                self._shell.report(f"a candidate fails: {reply.text}\n  {error}")
        self._replies, self._followed = [], {}

    def _evaluate(self, query: Query, reply: Reply) -> None:
        tally, gap = self.tally, self._truth.gap_of(query)
        if query.is_listed and gap == DAMAGE and self.is_verified:
            gap = None
        tally.update([summary.QUERIES, f"{summary.QUERIES}: {reply.text.split()[0]}"])
        tally[summary.IN_GAPS] += gap is not None
        if reply.state is not None:
            if error := self._truth.error_in(query, reply.state):
                self._fail(summary.WRONG, query, reply._replace(message=error))
        elif reply.offers is None or not (reply.offers or self._has_damage()):
            self._fail(summary.ERRORS, query, reply)
        elif gap:
            tally.update([summary.EXCUSED, f"{summary.EXCUSED}: {gap}"])
        elif query.is_listed:
            self._fail(summary.LISTED, query, reply)
        else:
            tally.update([summary.REFUSED, f"{summary.REFUSED}: {self._during(query)}"])
            report = self._describe(query, reply).replace("\n", "\n# ")
            self._shell.script.append(summary.REFUSAL + report)

    def _has_damage(self) -> bool:
        """Then no state may be left to offer."""
        return any(gap.kind == DAMAGE for gap in self._truth.gaps)

    def _fail(self, outcome: str, query: Query, reply: Reply) -> None:
        self.tally.update([outcome, f"{outcome}: {self._during(query)}"])
        self._shell.report(f"{outcome}: {self._describe(query, reply)}")

    def _during(self, query: Query) -> str:
        if query.reading_s is None:
            return "the newest state"
        at_s = self._truth.moments_of(query)[0]
        names = [each.name for each in self.disturbances if each.first_s <= at_s <= each.last_s]
        return names[0] if names else "between disturbances"

    def _describe(self, query: Query, reply: Reply) -> str:
        truth, moments = self._truth, self._truth.moments_of(query)
        lines = [
            reply.text,
            *reply.message.splitlines(),
            f"true time {' or '.join(map(clock_time, moments))} ({self._during(query)}), "
            f"gap: {truth.gap_of(query)}, listed: {query.is_listed}, "
            f"asked at {clock_time(query.asked_s)}",
        ]
        place = sum(each.began_s <= moments[0] for each in truth.writes)
        for each in truth.writes[max(place - 2, 0) : place + 1]:
            times = f"{clock_time(each.began_s)} to {clock_time(each.acknowledged_s)}"
            lines.append(f"revision {each.revision}: {times} {each.note or ''}".strip())
        return "\n  ".join(lines)
