"""Compares conclave with a real etcd, alternating between them in one run.

    python -m tests.bench.compare [--rounds 5] [--seconds 2] [--nodes 3] [--only put]
                                  [--json] [--etcd PATH] [--keep DIR]

Both clusters keep running, but only one is under load at a time. Each round yields the ratio
conclave / etcd. For throughput, a ratio above 1 is better; for time, memory and disk, it is worse.
The output shows the median and range of the ratios. Unlike absolute numbers, ratios remain
meaningful on a busy machine.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import Final

import msgspec

from conclave.cluster.engine.binary import flags_of
from conclave.cluster.model.errors import ClusterError
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.load import measure
from conclave.tools.bench.plan import Plan, Workload
from conclave.tools.bench.report import Report
from tests.bench.interpreter import this_interpreter
from tests.bench.parts import scattered
from tests.bench.parts.idle import idle_percent
from tests.bench.parts.labels import label_of
from tests.bench.parts.one_client import Waits, Work, run_one_client
from tests.bench.parts.past import keep
from tests.bench.parts.side import NODES, ConclaveSide, EtcdSide, ProgramSide, Side
from tests.support.etcd_cluster import EtcdUnavailable, newest_etcd

SCHEMA: Final = "conclave/compare.v2"
_KEYS: Final = 1_000
"""Number of keys for reads. They are written before the first round."""
SAVED_KEYS: Final = 10_000
SETTLE_S: Final = 3.0
"""New clusters need this time to become idle."""
IDLE_ROUNDS: Final = 10
"""The use of idle clusters is measured for this many times the duration of a load."""
_NO_SYNC: Final = "unsafe-no-fsync"
"""Clusters for tests do not sync. etcd 3.4 does not have this flag."""
_KIB: Final = 1 << 10
_MIB: Final = 1 << 20


class Load(msgspec.Struct, frozen=True, kw_only=True):
    """The load that both clusters get."""

    workload: Workload
    clients: int
    connections: int = 0
    """As in `Plan`: 0 = one for each client, at most 100."""
    value_bytes: int = 256

    @property
    def title(self) -> str:
        """The name of the load, under which results are compared over time."""
        size = "" if self.value_bytes == 256 else f" of {self.value_bytes // _KIB} KiB"
        clients_word = "watchers" if self.workload == "watch" else "clients"
        over = f" over {self.connections} connections" if self.connections else ""
        return f"{self.workload}{size}, {self.clients} {clients_word}{over}"


LOADS: Final = (
    *(Load(workload="put", clients=clients) for clients in (1, 10, 100, 1000)),
    Load(workload="put", clients=100, connections=10),
    *(Load(workload="range", clients=clients) for clients in (1, 100, 1000)),
    *(Load(workload="range-serializable", clients=clients) for clients in (1, 100)),
    Load(workload="txn-put", clients=100),
    *(Load(workload="kubernetes", clients=clients, value_bytes=_KIB) for clients in (1, 10, 100)),
    Load(workload="mixed", clients=100),
    Load(workload="keep-alive", clients=100),
    Load(workload="watch", clients=1),
    Load(workload="watch", clients=1000),
    Load(workload="put", clients=10, value_bytes=16 * _KIB),
    Load(workload="put", clients=10, value_bytes=512 * _KIB),
)


class Row(msgspec.Struct, frozen=True, kw_only=True):
    """One figure of both clusters, as medians."""

    title: str
    unit: str
    conclave: float
    etcd: float
    ratios: tuple[float, ...] = ()
    """One for each round."""

    @property
    def ratio(self) -> float:
        """Conclave's figure divided by etcd's."""
        if self.ratios:
            return median(self.ratios)
        return self.conclave / self.etcd if self.etcd else 0.0

    def line(self) -> str:
        """Return the row as text."""
        spread = f"  {min(self.ratios):.2f}–{max(self.ratios):.2f}" if len(self.ratios) > 1 else ""
        return (
            f"{label_of(self.title):<38} {self.conclave:>11,.2f} {self.etcd:>11,.2f} {self.unit:<6}"
            f" {self.ratio:>6.2f}×{spread}"
        )


def figure_rows(results: Sequence[object], figures: Sequence[tuple[str, str, str]]) -> list[Row]:
    """Return rows for attributes of both results, conclave's and etcd's.

    Args:
        figures: title, unit and attribute. An attribute with the unit MiB is in bytes.
    """
    rows = []
    for title, unit, name in figures:
        divisor = _MIB if unit == "MiB" else 1
        ours, theirs = (round(getattr(side, name) / divisor, 3) for side in results)
        rows.append(Row(title=title, unit=unit, conclave=ours, etcd=theirs))
    return rows


def rendered(rows: Sequence[Row], facts: Mapping[str, object] | None = None) -> str:
    """Return a table, or one JSON document that also has `facts`."""
    if facts is None:
        head = f"{'':<38} {'conclave':>11} {'etcd':>11}         ratio"
        return "\n".join([head, *(row.line() for row in rows)])
    entries = [{**msgspec.structs.asdict(row), "ratio": round(row.ratio, 3)} for row in rows]
    return json.dumps({**facts, "rows": entries})


def compare(
    sides: tuple[Side, Side], loads: Sequence[Load], seconds: float, rounds: int
) -> list[Row]:
    """Start and measure both clusters in turns; the first one is conclave."""
    rows = [_timed(sides, "start to first committed write", _start, rounds)]
    with sides[0], sides[1]:
        rows.append(_idle(sides, IDLE_ROUNDS * seconds))
        rows.append(_memory(sides, "memory of a member, empty"))
        for side in sides:  # keys for reads; this also warms up both clusters
            measure(Plan(endpoints=side.endpoints, clients=50, total=_KEYS, prefix=b"read/"))
        rows += _one_client_rows(sides, seconds, rounds)
        for load in loads:
            rows += _load_rows(sides, load, seconds, rounds)
        rows.append(_memory(sides, "memory of a member after the load"))
        rows.append(_timed(sides, "killed member, restart to serving", Side.restart_member, rounds))
        if len(sides[0].endpoints) > 2:
            rows.append(_timed(sides, "killed leader to the next write", Side.fail_over, rounds))
    return rows


def compare_for_tests(sides: tuple[Side, Side], rounds: int, keys: int = SAVED_KEYS) -> list[Row]:
    """Measure what test suites wait for: the start and end of clusters, and the return to a saved
    state."""
    first, *further = ((_life(sides[0]), _life(sides[1])) for _ in range(rounds + 1))
    rows = [
        paired_row("first cluster of a program", "s", [(first[0][0], first[1][0])]),
        paired_row(
            "further cluster, start", "s", [(ours[0], theirs[0]) for ours, theirs in further]
        ),
        paired_row("further cluster, end", "s", [(ours[1], theirs[1]) for ours, theirs in further]),
    ]
    with sides[0], sides[1]:
        for side in sides:
            measure(Plan(endpoints=side.endpoints, clients=50, total=keys, prefix=b"saved/"))
            side.save()
        try:
            rows.append(_timed(sides, f"restore of {keys:,} keys", _restore, rounds))
        except EtcdUnavailable as error:  # some packages of etcd have no etcdutl
            print(f"  skipping the restore benchmark: {error}", file=sys.stderr)
    return rows


def compare_scattered(sides: tuple[Side, Side], keys: int = scattered.KEYS) -> list[Row]:
    """Load each of two new clusters once, one after the other: a load takes up to minutes."""
    rates, written_kib, listed = [], [], []
    for side in sides:
        with side:
            rates.append(scattered.load_scattered(side, keys))
            written_kib.append(side.cost().written_bytes / _KIB / keys)
            time.sleep(SETTLE_S)
            listed.append(scattered.list_scattered(side))
    return [
        paired_row(scattered.TITLE, "1/s", [(rates[0], rates[1])]),
        paired_row(f"{scattered.TITLE}, to disk", "KiB/put", [(written_kib[0], written_kib[1])]),
        paired_row(f"{scattered.TITLE}, list", "1/s", [(listed[0], listed[1])]),
    ]


def _life(side: Side) -> tuple[float, float]:
    """Return the seconds of a cluster's start and of its end."""
    with side:
        began = time.perf_counter()
    return side.start_s, time.perf_counter() - began


def _restore(side: Side) -> float:
    began = time.perf_counter()
    side.restore()
    return time.perf_counter() - began


def _start(side: Side) -> float:
    with side:
        return side.start_s


def _load_rows(sides: tuple[Side, Side], load: Load, seconds: float, rounds: int) -> list[Row]:
    """Return rate or latency, p99, and costs of one load."""
    pairs = [
        (_measured(sides[0], load, seconds, turn), _measured(sides[1], load, seconds, turn))
        for turn in range(rounds)
    ]

    def row(what: str, unit: str, figure: Callable[[_Measured], float]) -> Row:
        return paired_row(
            load.title + what, unit, [(figure(ours), figure(theirs)) for ours, theirs in pairs]
        )

    if load.workload == "watch":
        return [
            row(", put to event p50", "ms", lambda one: one.report.p50_ms),
            row(", p99", "ms", lambda one: one.report.p99_ms),
        ]
    rows = [
        row("", "1/s", lambda one: one.report.rate),
        row(", p99", "ms", lambda one: one.report.p99_ms),
    ]
    if load.workload == "put":
        rows += [
            row(", processor", "ms/put", lambda one: one.cpu_s * 1e3 / one.report.requests),
            row(", to disk", "KiB/put", lambda one: one.written / _KIB / one.report.requests),
        ]
    return rows


def _one_client_rows(sides: tuple[Side, Side], seconds: float, rounds: int) -> list[Row]:
    """Return what one client waits for that uses all members in turn."""

    def measured(work: Work, *, watched: bool = False) -> list[tuple[Waits, Waits]]:
        kind = f"{work}{'/watched' if watched else ''}"
        pairs = []
        for turn in range(rounds):
            prefix = f"one/{kind}/{turn}/".encode()
            ours, theirs = (
                run_one_client(side.endpoints, work, seconds, prefix, watched=watched)
                for side in sides
            )
            pairs.append((ours, theirs))
        return pairs

    def rates(title: str, work: Work) -> Row:
        pairs = measured(work)
        return paired_row(title, "1/s", [(ours.rate, theirs.rate) for ours, theirs in pairs])

    events = [(a.event_ms, b.event_ms) for a, b in measured("transaction", watched=True)]
    return [
        rates("put, 1 client over all members", "put"),
        rates("transaction, 1 client over all members", "transaction"),
        paired_row("event at the last member, after the answer", "ms", events),
    ]


def _idle(sides: tuple[Side, Side], seconds: float) -> Row:
    time.sleep(SETTLE_S)
    ours, theirs = idle_percent((side.processes() for side in sides), seconds)
    return paired_row("idle cluster, share of a core", "%", [(ours, theirs)])


class _Measured(msgspec.Struct, frozen=True):
    """One round of one cluster."""

    report: Report
    cpu_s: float
    written: int


def _measured(side: Side, load: Load, seconds: float, turn: int) -> _Measured:
    writes = load.workload in ("put", "txn-put", "kubernetes")
    first = turn % len(side.endpoints)
    plan = Plan(
        # Each round begins with another member, so that a single client does not always use the
        # leader.
        endpoints=side.endpoints[first:] + side.endpoints[:first],
        workload=load.workload,
        clients=load.clients,
        connections=load.connections,
        total=0,
        duration_s=seconds,
        value_bytes=load.value_bytes,
        key_space=0 if writes or load.workload in ("watch", "keep-alive") else _KEYS,
        prefix=f"{load.title}/{turn}/".encode() if writes else b"read/",
    )
    before = side.cost()
    report = measure(plan)
    after = side.cost()
    if sum(report.errors.values()) > report.requests / 100:
        raise BenchFailed(f"{side.name} failed under {load.title}: {dict(report.errors)}")
    print(f"  {side.name:<9} {report.line()}", file=sys.stderr)
    return _Measured(report, after.cpu_s - before.cpu_s, after.written_bytes - before.written_bytes)


def _memory(sides: tuple[Side, Side], title: str) -> Row:
    ours, theirs = (median(side.memory_bytes()) / _MIB for side in sides)
    return paired_row(title, "MiB", [(ours, theirs)])


def _timed(sides: tuple[Side, Side], title: str, act: Callable[[Side], float], rounds: int) -> Row:
    return paired_row(title, "s", [(act(sides[0]), act(sides[1])) for _ in range(rounds)])


def paired_row(title: str, unit: str, pairs: Sequence[tuple[float, float]]) -> Row:
    """Return the row of rounds, each with a figure of conclave and one of etcd."""
    return Row(
        title=title,
        unit=unit,
        conclave=round(median(ours for ours, _ in pairs), 4),
        etcd=round(median(theirs for _, theirs in pairs), 4),
        ratios=tuple(round(ours / theirs, 3) if theirs else 0.0 for ours, theirs in pairs),
    )


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a comparison from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tests.bench.compare",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2.0, help="duration of each measurement")
    parser.add_argument("--nodes", type=int, default=NODES, help="number of members per cluster")
    parser.add_argument(
        "--etcd",
        action="append",
        default=[],
        help="etcd binary to run; if repeated, the newest is used; default: etcd from PATH",
    )
    parser.add_argument("--only", default="", help="run only workloads whose title has this prefix")
    parser.add_argument("--json", action="store_true")
    parser.add_argument(
        "--keep",
        type=Path,
        help="save the result in this directory and plot all results stored there",
    )
    options = parser.parse_args(arguments)
    loads = [load for load in LOADS if load.title.startswith(options.only)]
    nodes, python = options.nodes, this_interpreter()
    try:
        etcd, version = newest_etcd(options.etcd)
        print(f"  {python}\n  etcd {version}, {etcd}", file=sys.stderr)
        flags = [f"--{_NO_SYNC}"] if _NO_SYNC in flags_of(etcd) else []
        in_tests = ProgramSide(nodes), EtcdSide(flags, nodes, etcd)
        sides = ConclaveSide(nodes), EtcdSide(nodes=nodes, binary=etcd)
        rows = [
            *compare_for_tests(in_tests, options.rounds),
            *compare(sides, loads, options.seconds, options.rounds),
        ]
        if scattered.TITLE.startswith(options.only):
            rows += compare_scattered(sides)
    except (BenchFailed, ClusterError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    facts = {
        "schema": SCHEMA,
        "rounds": options.rounds,
        "nodes": nodes,
        "python": python.version,
        "python_optimised": python.optimised,
        "etcd": version,
    }
    if options.keep is not None:
        keep(options.keep, rendered(rows, facts))
    print(rendered(rows, facts if options.json else None))
    return 0


if __name__ == "__main__":
    sys.exit(main())
