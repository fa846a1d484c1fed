"""The disturbances. Each one notes the gaps that it causes, from its own knowledge alone."""

import os
import re
import struct
import time
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from math import inf
from pathlib import Path

from tests.sequences.operations.plan import Dice
from tests.sequences.operations.recorded.record import Record
from tests.sequences.operations.recorded.steps import absent
from tests.sequences.operations.shell import WORK, Shell
from tests.sequences.operations.times.cluster import TimedCluster
from tests.sequences.operations.times.queries import Asker, clock_time
from tests.sequences.operations.times.truth import (
    BACKUPS,
    DAMAGE,
    DIRECTORY,
    LIVE,
    OWN,
    RIVALS,
    SOURCES,
    Gap,
    Truth,
)
from tests.support.s3_server import S3Server

NO_SUPERVISOR, SHUT_DOWN = "no supervisor", "a local cluster that was shut down"
NO_QUORUM, OFF, COMPACTED = "no quorum", "no schedule", "compacted before it was recorded"
RESTORE, UNSAVED = "a restore", "lost with the host or the destination before it was saved"
LAG_MAX_S = 2
"""Twice `--backup-lag`."""


@dataclass
class Scene:
    cluster: TimedCluster
    shell: Shell
    truth: Truth
    asker: Asker
    dice: Dice
    server: S3Server | None
    etcd: str

    @property
    def is_connected(self) -> bool:
        return self.cluster.setup.engine == "connected"

    @property
    def members(self) -> str:
        """Of a connected cluster."""
        return " ".join(str(each + 1) for each in range(self.cluster.setup.size))

    def writing(self):
        return self.cluster.writing(Dice(self.dice.random()))

    def linger(self) -> None:
        self.shell.require(f"sleep {self.dice.pick(1.5, 3, 5)}")

    def write_a_while(self) -> None:
        with self.writing():
            self.linger()

    def note_gap(self, kind: str, first_s: float, last_s: float, sources=SOURCES) -> None:
        self.truth.gaps.append(Gap(kind, first_s, last_s, frozenset(sources)))
        times = (clock_time(each) if abs(each) < inf else "…" for each in (first_s, last_s))
        self.shell.script.append(f"# a gap from {' to '.join(times)}: {kind}")

    @contextmanager
    def gap(self, kind: str, sources=SOURCES):
        first_s = time.time()
        yield
        self.note_gap(kind, first_s, time.time(), sources)

    def compact(self) -> None:
        self.cluster.compact()
        self.truth.compacted_s = time.time()

    def other_cluster(self, home: str, **setup: object) -> TimedCluster:
        seed = str(self.dice.random())
        return TimedCluster(
            self.shell.in_home(home), self.cluster.setup._replace(**setup), seed, self.etcd
        )


@contextmanager
def failed(scene: Scene, places: list[int], is_paused: bool):
    """Kill or pause members, which are counted from 1."""
    shell = scene.shell
    if not scene.is_connected:
        names = " ".join(f"n{each}" for each in places)
        fault, remedy = ("pause", "resume") if is_paused else ("kill", "start")
        fault, remedy = f"conclave {fault} {names} -q", f"conclave {remedy} {names} -q"
    elif is_paused:
        pids = " ".join(f"$(< m{each}.pid)" for each in places)
        fault, remedy = f"kill -STOP {pids}", f"kill -CONT {pids}"
    else:
        fault = f"stop_member KILL {' '.join(map(str, places))}"
        remedy = "; ".join(f"start_member {each}" for each in places)
    shell.require(fault)
    yield
    shell.require(remedy)
    await_members(scene)


def await_members(scene: Scene) -> None:
    if scene.is_connected:
        serve = "until ctl $n get k &> /dev/null; do sleep 0.1; done"
        scene.shell.require(f"for n in {scene.members}; do {serve}; done")
    else:
        scene.shell.require("conclave wait ready -q && conclave wait converged -q")


def leader_of(scene: Scene) -> int:
    status = scene.cluster.status()
    return int((status["leader"] or "1")[-1])


def fail_member(scene: Scene) -> None:
    """No document says which member the recorder watches, so one choice is each in turn."""
    dice, leader = scene.dice, leader_of(scene)
    is_paused = dice.chance(60)
    scene.asker.has_failed_member = True
    with scene.writing():
        for place in dice.pick([leader], [leader % 3 + 1], [1, 2, 3]):
            with failed(scene, [place], is_paused):
                scene.linger()
                scene.asker.ask_present(LIVE, OWN)
    scene.asker.has_failed_member = False


def lose_quorum(scene: Scene) -> None:
    size = scene.cluster.setup.size
    places = scene.dice.sample(range(1, size + 1), size // 2 + 1)
    with scene.writing(), scene.gap(NO_QUORUM), failed(scene, places, scene.dice.chance(50)):
        scene.linger()


def kill_supervisor(scene: Scene) -> None:
    with scene.writing(), scene.gap(NO_SUPERVISOR):
        scene.cluster.kill_supervisor()
        scene.linger()
        scene.shell.require("conclave up -q")


def stop_and_start(scene: Scene) -> None:
    with scene.writing(), scene.gap(NO_SUPERVISOR if scene.is_connected else SHUT_DOWN):
        scene.shell.require("conclave down -q")
        scene.linger()
        scene.shell.require("conclave up -q")


def compact_while_disconnected(scene: Scene) -> None:
    with scene.gap(COMPACTED):
        scene.shell.require("conclave down -q")
        scene.write_a_while()
        scene.compact()
        with scene.writing():
            scene.shell.require("conclave up -q")
            scene.cluster.await_saved()


def turn_schedule_off(scene: Scene) -> None:
    command = "conclave connect prod -q" if scene.is_connected else "conclave up --rolling -q"
    with scene.gap(OFF, BACKUPS):
        with scene.writing():
            scene.shell.require(f"{command} --backup-every 0")
            scene.linger()
        if scene.dice.chance(30):
            scene.compact()
        with scene.writing():
            scene.shell.require(f"{command} {scene.cluster.schedule}")
            scene.cluster.await_saved()


def fail_destination(scene: Scene) -> None:
    """The changes wait in memory, so no gap remains."""
    with absent(scene.cluster, scene.server):
        scene.write_a_while()
        if scene.server is None:  # it can be read, so its states are known to be too old
            asked_s = time.time()
            scene.asker.ask_newest(OWN, is_remote=False)
            scene.note_gap(UNSAVED, asked_s, time.time(), {OWN})
        if scene.dice.chance(50):
            scene.shell.require("sleep 1")  # the watch has to be ahead of the compaction
            scene.compact()


def step_clock(scene: Scene) -> None:
    def set_offset(offset_s: int) -> None:
        scene.shell.script.append(f"# at {clock_time(time.time())}, the offset is {offset_s} s")
        with open(WORK / "offset", "r+b", buffering=0) as file:
            file.write(struct.pack("q", offset_s))
            scene.truth.clock.steps.append((time.time(), offset_s))

    dice, before_s = scene.dice, int(scene.truth.clock.steps[-1][1])
    is_brief = dice.chance(50)
    far_s = 60 if scene.server else 3600  # S3 refuses a signature from a clock that is far off
    with scene.writing():
        set_offset(before_s + dice.pick(3, 20, far_s, -3, -10, -far_s if is_brief else -6))
        scene.linger()
        if is_brief:
            set_offset(before_s)
            scene.linger()


def restore(scene: Scene) -> None:
    cluster, dice = scene.cluster, scene.dice
    source, state = "earlier.db", cluster.record.now
    if dice.chance(60) and not scene.truth.contested:
        source = f"{dice.pick('latest', cluster.destination)} --rev {cluster.record.revision}"
        source += cluster.identity
    else:
        scene.shell.require("conclave snapshot save earlier.db -q")
    scene.write_a_while()
    with scene.gap(RESTORE):
        began_s = time.time()
        scene.shell.require(f"conclave snapshot restore {source} --yes -q")
        go_on_after_restore(scene, began_s, state)


def restore_with_etcdutl(scene: Scene) -> None:
    """With the same token, the IDs stay. Without a bump, the revisions occur a second time."""
    shell, state = scene.shell, scene.cluster.record.now
    shell.require("ctl 1 get k > /dev/null && ctl 1 snapshot save earlier.db &> /dev/null")
    scene.write_a_while()
    options = f"--initial-cluster $(peers {scene.members})"
    if scene.dice.chance(50):
        options += f" --initial-cluster-token t{len(scene.asker.disturbances)}"
    if scene.dice.chance(60) and scene.etcd:  # the packaged etcdutl lacks these options
        options += " --bump-revision 1000000 --mark-compacted"
    with scene.gap(RESTORE):
        began_s = time.time()
        shell.require(f"stop_member KILL {scene.members}")
        each = f"restore_member $n earlier.db {options} &> /dev/null || exit; start_member $n"
        shell.require(f"for n in {scene.members}; do {each}; done")
        await_members(scene)
        scene.cluster.start()  # accepts a new cluster ID
        go_on_after_restore(scene, began_s, state)


def go_on_after_restore(scene: Scene, began_s: float, *allowed: dict) -> None:
    scene.cluster.note_restore(began_s, *allowed)
    scene.truth.compacted_s = time.time()
    with scene.writing():
        scene.cluster.await_saved()


def record_twice(scene: Scene) -> None:
    """A second supervisor records the same etcd. Either of the two stops first."""
    second = scene.other_cluster("second")
    with scene.writing():
        second.start()
        second.await_saved()
        scene.linger()
        if scene.dice.chance(50):
            second.shell.require("conclave down -q")
            scene.linger()
            return
        with scene.gap(NO_SUPERVISOR, {LIVE, OWN}):
            scene.shell.require("conclave down -q")
            scene.linger()
            scene.shell.require("conclave up -q")
        scene.cluster.await_saved()
        second.shell.require("conclave down -q")


def run_rival(scene: Scene, is_copy: bool) -> None:
    cluster, rival = scene.cluster, scene.other_cluster("rival", engine="conclave", size=1)
    scene.truth.rivals.append(rival.writes)
    with scene.gap(RIVALS, BACKUPS):
        began_s = time.time()
        if is_copy:
            rival.start(f"--ports 25000 --from-snapshot {cluster.destination}{cluster.identity}")
            rival.leases = dict(cluster.leases)
            rival.note_restore(began_s, cluster.record.now)
        else:
            rival.start("--ports 25000")
            rival.note(began_s, "a new cluster")
        with scene.writing(), rival.writing(Dice(scene.dice.random())):
            rival.await_saved()
            scene.linger()
        rival.shell.require("conclave down -q")
    scene.truth.contested |= {DIRECTORY}
    if not is_copy:  # a cluster that is shut down still has a state, and may be the one meant
        scene.note_gap(RIVALS, time.time(), inf, {DIRECTORY})


def rehearse(scene: Scene) -> None:
    run_rival(scene, is_copy=True)


def run_namesake(scene: Scene) -> None:
    run_rival(scene, is_copy=False)


def lose_host(scene: Scene) -> None:
    """A new host begins with the backups, or by mistake with an empty cluster."""
    cluster = scene.cluster
    scene.write_a_while()
    lost_s = time.time()
    cluster.kill_supervisor()
    saved = [each for each in cluster.writes if each.acknowledged_s < lost_s - LAG_MAX_S][-1]
    scene.note_gap(UNSAVED, saved.began_s, lost_s)
    scene.note_gap(NO_SUPERVISOR, -inf, lost_s, {LIVE, OWN})  # in the new home
    scene.shell.require("sleep 1; rm -r disk/home/conclave")
    if scene.dice.chance(50):
        later = cluster.writes[cluster.writes.index(saved) :]
        began_s = time.time()
        cluster.start(f"--from-snapshot {cluster.destination}{cluster.identity}")
        go_on_after_restore(scene, began_s, *(cluster.record.states[e.revision] for e in later))
    else:
        begin_empty(scene)
    scene.note_gap(NO_SUPERVISOR, lost_s, time.time())


def wipe(scene: Scene) -> None:
    with scene.gap(NO_SUPERVISOR):
        scene.note_gap(NO_SUPERVISOR, -inf, time.time(), {LIVE})  # of the new cluster
        scene.shell.require("conclave down --wipe --yes -q")
        begin_empty(scene)


def begin_empty(scene: Scene) -> None:
    cluster, began_s = scene.cluster, time.time()
    cluster.start()
    cluster.record, cluster.live_leases = Record(1), set()
    cluster.note(began_s, "a new cluster")
    scene.truth.contested |= BACKUPS
    with scene.writing():
        cluster.await_saved()


def damage_file(scene: Scene) -> None:
    """A state is behind the file from its first revision until the next snapshot."""
    dice, writes = scene.dice, scene.cluster.writes
    listed = scene.cluster.document("snapshot ls")
    snapshots = {Path(each["path"]): each for each in listed["snapshots"]}
    changes = sorted((WORK / "backups/changes").glob("*/[0-9]*-*"))
    path = dice.choice(changes if dice.chance(65) else sorted(snapshots))
    if path in snapshots:
        first = last = snapshots[path]["revision"]
    else:
        first, last = map(int, re.match(r"\d+-(\d+)-(\d+)-", path.name).groups())
    how = dice.pick("rm", "truncate -s -9", "printf damaged | dd bs=1 seek=30 conv=notrunc of=")
    scene.shell.require(f"{how}{'' if how.endswith('=') else ' '}{os.path.relpath(path, WORK)}")
    if any(str(path) in each["snapshots"][1:] for each in listed["periods"]):
        return  # an earlier snapshot and more changes replace it
    first_s = min((each.began_s for each in writes if each.revision >= first), default=-inf)
    later = [each for name, each in snapshots.items() if name != path and each["revision"] >= last]
    times = [datetime.fromisoformat(each["time"]).timestamp() for each in later]
    revisions = [each.revision for each in writes]
    # Otherwise the name of a file does not tell its time.
    is_ordered = revisions == sorted(revisions) and len(scene.truth.clock.steps) == 1
    last_s = inf
    if is_ordered and not scene.truth.rivals:
        after_s = max((e.began_s for e in writes if e.revision <= last), default=first_s)
        taken_s = min((each for each in times if each > after_s), default=inf)
        last_s = min(
            (each.acknowledged_s for each in writes if each.began_s > taken_s), default=inf
        )
    scene.note_gap(DAMAGE, -inf if scene.truth.rivals else first_s, last_s, BACKUPS)


COMMON = (kill_supervisor, stop_and_start, turn_schedule_off, fail_destination, lose_quorum)
COMMON += (step_clock, step_clock)
LOCAL = (*COMMON, restore, restore)
CONNECTED = (*COMMON, compact_while_disconnected, restore_with_etcdutl, restore_with_etcdutl)
CONNECTED += (record_twice, record_twice)
OF_THREE = (fail_member,) * 4
RIVALRIES = (rehearse, run_namesake)
LOSSES = (lose_host, lose_host, wipe)
