"""Draws and performs a sequence of disturbances, with queries after each of them."""

import os
import shutil
import sys
import time
import warnings
from contextlib import ExitStack
from pathlib import Path
from shlex import quote

from tests.sequences.operations.plan import Dice
from tests.sequences.operations.recorded.cluster import Setup
from tests.sequences.operations.recorded.steps import prepare_destination
from tests.sequences.operations.shell import WORK, Shell
from tests.sequences.operations.times import disturbances, summary
from tests.sequences.operations.times.cluster import TimedCluster
from tests.sequences.operations.times.disturbances import Scene
from tests.sequences.operations.times.queries import Asker, Disturbance, clock_time
from tests.sequences.operations.times.truth import DIRECTORY, LIVE, OWN, Truth

ENGINES = ("conclave", "etcd", "connected")
STEPS = 4
PAST_QUERIES, LISTED_QUERIES = 22, 4
"""After each step."""


def draw(seed: int, dice: Dice) -> tuple[Setup, list]:
    setup = Setup(
        engine=ENGINES[seed % len(ENGINES)],
        size=dice.pick(1, 3, 3, 3),
        is_remote=dice.chance(15) and bool(shutil.which("weed")),
        is_encrypted=dice.chance(30) and bool(shutil.which("age-keygen")),
        every=dice.pick("1h", "1h", "10s"),
        keep="auto",
    )
    is_connected = setup.engine == "connected"
    kinds = disturbances.CONNECTED if is_connected else disturbances.LOCAL
    steps = dice.sample(kinds + (disturbances.OF_THREE if setup.size == 3 else ()), STEPS)
    if dice.chance(60):  # at most one, because each needs a destination with a newest state
        others = disturbances.RIVALRIES + (() if is_connected else disturbances.LOSSES)
        steps[dice.pick(-2, -1)] = dice.choice(others)
    return setup, steps


def follow(seed: int, shell: Shell, etcd: str) -> None:
    dice = Dice(f"times {seed}")
    setup, steps = draw(seed, dice)
    shell.script.append(f"# {setup}")
    warnings.simplefilter("ignore", RuntimeWarning)  # the API's; they excuse no wrong state
    os.environ["CONCLAVE_CLUSTER"] = "prod"
    shell.export("CONCLAVE_CLUSTER", "prod")
    if disturbances.step_clock in steps:
        source = quote(str(Path(__file__).with_name("clock.c")))
        shell.require(f"truncate -s 8 offset && cc -shared -fPIC -o clock.so {source} -ldl")
        shell.export("LD_PRELOAD", str(WORK / "clock.so"))
    with ExitStack() as stack:
        server = prepare_destination(seed, setup, shell, stack)
        os.environ.update(server.environment if server else {})  # for the Python API
        cluster = TimedCluster(shell, setup, f"writes {seed}", etcd)
        unscheduled = setup._replace(engine="conclave", size=1, every="0")
        reader = TimedCluster(shell.in_home("reader"), unscheduled, "", etcd)
        truth = Truth(cluster.writes)
        asker = Asker(cluster, reader, truth, Dice(f"queries {seed}"))
        scene = Scene(cluster, shell, truth, asker, dice, server, etcd)
        try:
            reader.start("--ports 24000 --backup-to unused")
            begin(scene)
            for step in steps:
                disturb(scene, step)
            asker.ask_new_host()
            asker.evaluate()
            if server is None and dice.chance(70):
                damage(scene)
        finally:
            shell.script.append(summary.line_of(asker.tally))
            is_notable = sys.exception() or shell.findings or asker.tally[summary.REFUSED]
            if summary.KEEP in os.environ and is_notable:
                keep(scene, Path(os.environ[summary.KEEP], str(seed)))


def begin(scene: Scene) -> None:
    cluster, shell, began_s = scene.cluster, scene.shell, time.time()
    if scene.is_connected:
        if scene.etcd:
            shell.require(f"ln -sf {os.path.dirname(scene.etcd)}/etcd{{,ctl,utl}} venv/bin")
        shell.export("SCHEME", "http")
        start = f"start_member $n --initial-cluster $(peers {scene.members})"
        shell.require(f"for n in {scene.members}; do {start}; done")
        disturbances.await_members(scene)
    cluster.start()
    cluster.note(began_s, "a new cluster")
    cluster.await_saved()
    with scene.writing():
        shell.require("sleep 2")
    settle(scene)


def settle(scene: Scene) -> None:
    """Another machine knows of the time since the last write only when a later one is saved."""
    scene.cluster.write()
    scene.cluster.check_served()
    scene.cluster.await_saved()
    scene.asker.saved_s = scene.cluster.writes[-1].began_s


def disturb(scene: Scene, step) -> None:
    name, asker, began_s = step.__name__.replace("_", " "), scene.asker, time.time()
    scene.shell.script.append(f"\n# {clock_time(began_s)}: {name}")
    step(scene)
    asker.disturbances.append(Disturbance(name, began_s, time.time()))
    scene.shell.script.append(f"# {clock_time(time.time())}: the end of this step")
    with scene.writing():
        scene.cluster.await_saved()
        scene.shell.require("sleep 2")
        asker.ask_present(LIVE, scene.dice.pick(OWN, DIRECTORY))
    settle(scene)
    asker.ask_newest(DIRECTORY, is_remote=True)
    with scene.writing():
        asker.ask_past(PAST_QUERIES)
        asker.ask_listed(LISTED_QUERIES)
    settle(scene)
    asker.evaluate()


def damage(scene: Scene) -> None:
    """Only the cluster's own machine can know that the last file is missing."""
    asker = scene.asker
    scene.shell.script.append(f"\n# {clock_time(time.time())}: damage a file")
    disturbances.damage_file(scene)
    asker.ask_newest(OWN, is_remote=False)
    asker.ask_past(PAST_QUERIES)
    asker.ask_listed(LISTED_QUERIES)
    asker.evaluate()
    scene.shell.run(f"conclave snapshot verify{scene.cluster.identity}")
    asker.is_verified = True
    asker.ask_listed(2 * LISTED_QUERIES)
    asker.evaluate()


def keep(scene: Scene, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    scene.shell.query(f"cp -r backups s3 disk key.txt *.log {quote(str(directory))}")
    (directory / "script").write_text("\n".join(scene.shell.script))
    with open(directory / "writes", "w") as file:
        for each in scene.truth.writes:
            times = f"{clock_time(each.began_s)} {clock_time(each.acknowledged_s)}"
            file.write(f"{each.revision} {times} {each.note} {each.values} {each.ttls}\n")
