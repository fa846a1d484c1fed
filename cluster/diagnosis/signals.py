"""Reduces the samples to a few numbers for each member, its *signals*.

They are means, because one slow request decides a high percentile on any busy machine.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from math import sqrt
from statistics import fmean, median
from typing import Final

from conclave.cluster.diagnosis.sample import Durations, Measurements, MemberSample, Process, Sample

SLOW_PING_MS: Final = 10.0
"""A ping is slow if it takes this much longer than the fastest."""
RAFT_BYTES: Final = 150
"""The heartbeats of one sample, or their responses, are larger. Keep-alives are smaller."""
LONG_SILENCE_MS: Final = 1_000.0
"""From this length, a silence may be a pause of the process (`Member.may_have_paused`)."""
STATUS_SYNCS: Final = 4.0
"""etcd's status waits for at most so many syncs."""
ECHO_RATIO: Final = 0.4
"""Echoes are faster than pings if they wait less than this fraction of a ping's wait."""
THROTTLED: Final = 0.05
"""The fraction of the time at a cgroup's CPU limit from which that limit holds a member."""
MACHINE_BUSY: Final = 0.85
"""The fraction of all CPUs in use from which a machine is busy."""


class Member:
    """The signals of one member."""

    def __init__(self, name: str, samples: Sequence[Sample]) -> None:
        self.name = name
        self.samples = [each.members[name] for each in samples if name in each.members]
        self.last = self.samples[-1]
        self.troubled = [each.members[name] for each in samples if _is_troubled(name, each)]
        """The samples in which it lacked contact with the leader, or as leader with a follower."""
        self.seconds = sum(each.seconds for each in samples if name in each.members) or 1.0
        self._own_lateness_ms = total(each.own_lateness for each in samples).mean_ms
        self.pings_ms = [ms for each in self.samples for ms in each.pings_ms]
        self.echoes_ms = [ms for each in self.samples for ms in each.echoes_ms]
        self.reads_ms = [ms for each in self.samples for ms in each.reads_ms]
        self.syncs = total(each.syncs for each in self.samples)
        self.commits = total(each.commits for each in self.samples)
        self.processes: list[Process] = [each.process for each in self.samples if each.process]
        """Empty unless it runs on the observer's machine."""

    def count(self, number: Callable[[MemberSample], float]) -> float:
        return sum(map(number, self.samples))

    def rate(self, number: Callable[[MemberSample], float]) -> float:
        """For each second."""
        return self.count(number) / self.seconds

    @cached_property
    def link_ms(self) -> float:
        """The round trip between it and the observer. Even a starved member is sometimes fast."""
        return min((*self.pings_ms, *self.echoes_ms)) if self.has_responded else 0.0

    @cached_property
    def has_responded(self) -> bool:
        """To any ping."""
        return len(self.pings_ms) > self.count(lambda each: each.pings_failed)

    @cached_property
    def is_stuck(self) -> bool:
        """Whether it lacks contact, and its Raft loop shows no sign of life. That loop also waits
        for etcd's syncs. On a cut link it runs, and gives up its leader."""
        return bool(self.troubled) and not any(map(_runs_raft, self.troubled))

    def wait_ms(self, durations_ms: Sequence[float]) -> float:
        """The mean of some probes, without the link and the observer's own lateness."""
        if not durations_ms:
            return 0.0
        return max(0.0, fmean(durations_ms) - self.link_ms - self._own_lateness_ms)

    @cached_property
    def stall_ms(self) -> float:
        """For how long a request waits for its process, on average."""
        if self.pings_ms:
            return self.wait_ms(self.pings_ms)
        return total(each.lateness for each in self.samples).mean_ms

    @cached_property
    def slow_pings(self) -> int:
        return sum(ms - self.link_ms >= SLOW_PING_MS for ms in self.pings_ms)

    @cached_property
    def has_faster_echoes(self) -> bool:
        """Whether its process pauses. One that has just responded runs, so its echoes are fast.
        On a bad link to the observer, they are as slow as the pings."""
        if not self.echoes_ms:
            return False
        slow_echoes = sum(ms - self.link_ms >= SLOW_PING_MS for ms in self.echoes_ms)
        # Two counts of equally likely events differ by about the root of their sum.
        is_beyond_chance = self.slow_pings - slow_echoes > 2 * sqrt(self.slow_pings + slow_echoes)
        return is_beyond_chance or self.wait_ms(self.echoes_ms) < ECHO_RATIO * self.stall_ms

    @cached_property
    def is_lossy(self) -> bool:
        """Whether packets between it and the observer are lost. A paused process causes a few
        retransmissions too, because its kernel delays acknowledgements."""
        return self.count(lambda each: each.retransmissions) >= max(1.0, self.slow_pings / 2)

    @cached_property
    def silence_ms(self) -> float:
        """The longest time in which it did not respond."""
        longest_ms = (max(each.silence_ms, each.lateness.mean_ms) for each in self.samples)
        return max((*self.pings_ms, *longest_ms))

    @property
    def may_have_paused(self) -> bool:
        """Whether a long pause and a few stalled syncs would look alike. They do in the records of
        a remote etcd: its status waits for both, and a pause lengthens a sync."""
        is_long = self.silence_ms >= max(LONG_SILENCE_MS, STATUS_SYNCS * self.syncs.mean_ms)
        return is_long and self.last.lateness_includes_disk and not self.processes

    @cached_property
    def cpu(self) -> float:
        """Its CPU time as a fraction of one core."""
        return self.rate(lambda each: each.cpu_ms or 0.0) / 1e3

    @cached_property
    def throttled(self) -> float:
        """The fraction of the time in which its cgroup was at its CPU limit."""
        return min(1.0, sum(each.throttled_ms for each in self.processes) / self.seconds / 1e3)

    @cached_property
    def queued(self) -> float:
        """The fraction of the time in which it waited for a CPU."""
        return min(1.0, sum(each.queued_ms for each in self.processes) / self.seconds / 1e3)

    @cached_property
    def was_stopped(self) -> bool:
        return any(each.is_stopped for each in self.processes)

    @property
    def is_held(self) -> bool:
        """Whether the kernel shows that a signal or a CPU limit keeps it from running."""
        return self.was_stopped or self.throttled >= THROTTLED

    @property
    def has_untimed_pauses(self) -> bool:
        """Whether it is held, and no pings show for how long. Then its pauses can explain any wait
        for its disk or its messages."""
        return self.is_held and not self.pings_ms

    @cached_property
    def requests(self) -> Counter[str]:
        return sum((Counter(each.requests) for each in self.samples), Counter())


class Signals:
    """The signals of all members that are still in the cluster."""

    def __init__(self, measured: Measurements) -> None:
        self.measured = measured
        self.samples = samples = measured.samples
        names = samples[-1].members if samples else ()
        self.members = {name: Member(name, samples) for name in names}
        self.leader = samples[-1].leader if samples else None
        self.own_lateness_ms = total(each.own_lateness for each in samples).mean_ms

    @property
    def is_machine_busy(self) -> bool:
        """Whether the observer's machine has members, and almost no idle CPU."""
        busy = [each.machine_busy for each in self.samples if each.machine_busy is not None]
        return bool(busy) and fmean(busy) >= MACHINE_BUSY

    @property
    def running(self) -> list[Member]:
        """The members that the observer has seen to run."""
        members = self.members.values()
        return [m for m in members if any(each.presence == "running" for each in m.samples)]

    def others(self, member: Member) -> list[Member]:
        return [each for each in self.running if each is not member]

    def usual(self, signal: Callable[[Member], float], besides: Member) -> float:
        """A signal of the better half of the other members."""
        values = sorted(map(signal, self.others(besides)))
        return median(values[: len(values) // 2 + len(values) % 2]) if values else 0.0


def lacks_contact(member: MemberSample) -> bool:
    """By the health, or because all reads of the sample have failed."""
    return not member.has_contact or 0 < member.reads_failed == len(member.reads_ms)


def _is_troubled(name: str, sample: Sample) -> bool:
    if name not in sample.members:
        return False
    concerned = sample.members.values() if name == sample.leader else [sample.members[name]]
    return any(map(lacks_contact, concerned))


def _runs_raft(member: MemberSample) -> bool:
    """Each of these signs needs a turn of the Raft loop, also giving up the leader."""
    has_sent = max(member.peer_sent_bytes.values(), default=0) >= RAFT_BYTES
    has_read = len(member.reads_ms) > member.reads_failed
    has_heartbeats = bool(member.round_trips or member.unanswered)
    return not member.has_leader or has_sent or has_read or has_heartbeats


def total(durations: Iterable[Durations]) -> Durations:
    return sum(durations, Durations())
