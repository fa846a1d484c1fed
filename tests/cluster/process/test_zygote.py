"""The zygote and the processes that it forks, with a tiny real program."""

from __future__ import annotations

import asyncio
import ctypes
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from threading import Event
from typing import NoReturn

import psutil
import pytest

from conclave import syscalls
from conclave.cluster.__main__ import NODE_MODULES
from conclave.cluster.process.child import ChildProcess, readable
from conclave.cluster.process.child_main import Descriptor, leave_parents
from conclave.cluster.process.forker import Forker
from conclave.cluster.process.zygote import (
    EntryPoint,
    ForkedChild,
    Zygote,
    become_subreaper,
)
from tests.support.descriptors import descriptors_reused

PATIENCE_S = 20.0
DESCRIPTORS = 256
PR_SET_CHILD_SUBREAPER = 36
MODULES = ("tests.support.cluster_child", __name__)


def is_open(descriptor: int) -> bool:
    try:
        os.fstat(descriptor)
    except OSError:
        return False
    return True


def obey(payload: bytes, lifeline: Descriptor, report: Descriptor) -> NoReturn:
    """The minimal program: report facts about this process, then follow the orders."""
    order, log = json.loads(payload)
    leave_parents("tiny-node-with-a-long-name", log, lifeline, report)
    keep = {0, 1, 2, lifeline.fileno(), report.fileno()}
    facts = {
        "event": "facts",
        "comm": Path("/proc/self/comm").read_text().strip(),
        "group": os.getpgid(0) == os.getpid(),
        "session": os.getsid(0),
        "preloaded": "tests.support.cluster_child" in sys.modules,
        "strays": [n for n in range(DESCRIPTORS) if is_open(n) and n not in keep],
        "handled": signal.getsignal(signal.SIGTERM) is signal.SIG_DFL,
        "drawn": random.random(),
    }
    os.write(report.fileno(), json.dumps(facts).encode() + b"\n")
    os.write(1, b"said to the log\n")
    match order:
        case "exit 7":
            os._exit(7)
        case "wait":
            os.read(lifeline.fileno(), 1)
    os._exit(0)


@pytest.fixture(scope="module", autouse=True)
def subreaper() -> Iterator[None]:
    """Adopt orphans as a supervisor does. Those of later tests would stay as zombies."""
    become_subreaper()
    yield
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


@pytest.fixture(scope="module")
def zygote() -> Iterator[Zygote]:
    made = Zygote(MODULES)
    made.start()
    yield made
    made.stop()


def pid_of(zygote: Zygote) -> int:
    """Never 0, which `os.kill` would take for pytest's own process group."""
    assert zygote.pid, "the zygote is not running"
    return zygote.pid


class RunningChild:
    """One child, followed to its end inside an event loop."""

    def __init__(self, zygote: Zygote, order: str, log: Path) -> None:
        payload = json.dumps([order, str(log)]).encode()
        self.child = ChildProcess(zygote.fork("tiny", obey, payload))

    async def facts(self) -> dict[str, object]:
        while True:
            await asyncio.wait_for(self.child.report_ready(), PATIENCE_S)
            reports = self.child.read_reports()
            assert reports is not None, "ended without a report"
            if reports:
                return reports[0]

    async def end(self) -> int:
        await asyncio.wait_for(self.child.ended(), PATIENCE_S)
        status = await self.child.status()
        self.child.close()
        return status


class LateZygote(Zygote):
    """A zygote that forks a child and is then killed for a timeout, before its answer is read."""

    def __init__(self) -> None:
        super().__init__(MODULES)
        self._forked = Event()

    @property
    def pid(self) -> int | None:
        assert self._forked.wait(PATIENCE_S)
        return super().pid

    def fork(self, name: str, enter: EntryPoint, payload: bytes) -> ForkedChild:
        birth = super().fork(name, enter, payload)
        self._forked.set()
        return birth


def test_second_close_of_a_child_has_no_effect(zygote: Zygote, tmp_path: Path) -> None:
    child = RunningChild(zygote, "exit 7", tmp_path / "log").child
    asyncio.run(asyncio.wait_for(child.ended(), PATIENCE_S))
    assert asyncio.run(child.status()) == 7

    with descriptors_reused(child.close):
        child.close()


def test_child_that_comes_late_is_not_forgotten(
    zygote: Zygote, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise it stays alive and blocks the next process with its name."""
    monkeypatch.setattr("conclave.cluster.process.forker.LOADING_TIMEOUT_S", 0)
    payload = json.dumps(["wait", str(tmp_path / "log")]).encode()
    forker = Forker(LateZygote(), obey, lambda *_: None)

    async def scenario() -> int:
        child = ChildProcess(await forker.fork("tiny", payload))
        child.signal(signal.SIGKILL)
        await asyncio.wait_for(child.ended(), PATIENCE_S)
        status = await child.status()
        child.close()
        return status

    assert asyncio.run(scenario()) == -signal.SIGKILL
    zygote.start()  # for the next test


def test_child_is_a_process_of_its_own(zygote: Zygote, tmp_path: Path) -> None:
    async def scenario() -> dict[str, object]:
        life = RunningChild(zygote, "exit 7", tmp_path / "log")
        facts = await life.facts()
        assert await life.end() == 7
        return facts

    facts = asyncio.run(scenario())

    assert facts["comm"] == "tiny-node-with-"
    assert facts["group"]
    assert facts["session"] == os.getsid(0)
    assert facts["preloaded"]
    assert facts["strays"] == []
    assert facts["handled"]
    assert (tmp_path / "log").read_text() == "said to the log\n"


def test_children_draw_different_random_numbers(zygote: Zygote, tmp_path: Path) -> None:
    async def draw() -> object:
        life = RunningChild(zygote, "exit 7", tmp_path / "log")
        facts = await life.facts()
        await life.end()
        return facts["drawn"]

    async def scenario() -> list[object]:
        return [await draw() for _ in range(3)]

    assert len(set(asyncio.run(scenario()))) == 3


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGSEGV])
def test_child_death_by_signal_tells_which(
    zygote: Zygote, tmp_path: Path, number: signal.Signals
) -> None:
    async def scenario() -> int:
        life = RunningChild(zygote, "wait", tmp_path / "log")
        await life.facts()
        assert life.child.signal(number)
        return await life.end()

    assert asyncio.run(scenario()) == -number


def test_child_stopped_dies_by_kill(zygote: Zygote, tmp_path: Path) -> None:
    async def scenario() -> int:
        life = RunningChild(zygote, "wait", tmp_path / "log")
        await life.facts()
        life.child.signal(signal.SIGSTOP)
        life.child.signal(signal.SIGKILL)
        return await life.end()

    assert asyncio.run(scenario()) == -signal.SIGKILL


def test_child_after_its_end_takes_no_signal(zygote: Zygote, tmp_path: Path) -> None:
    async def scenario() -> bool:
        life = RunningChild(zygote, "exit 7", tmp_path / "log")
        await life.end()
        return life.child.signal(signal.SIGTERM)

    assert not asyncio.run(scenario())


def test_child_exits_when_its_lifeline_closes(zygote: Zygote, tmp_path: Path) -> None:
    async def scenario() -> None:
        life = RunningChild(zygote, "wait", tmp_path / "log")
        await life.facts()
        pid = life.child.pid
        descriptor = syscalls.pidfd_open(pid)
        life.child.close()
        await asyncio.wait_for(readable(descriptor), PATIENCE_S)
        os.close(descriptor)

    asyncio.run(scenario())


def test_zygote_has_one_thread_and_no_tracker_beside_it(zygote: Zygote, tmp_path: Path) -> None:
    async def scenario() -> None:
        await RunningChild(zygote, "exit 7", tmp_path / "log").end()

    asyncio.run(scenario())

    assert psutil.Process(zygote.pid).num_threads() == 1
    children = psutil.Process().children(recursive=True)
    # An earlier test may have left a zombie, which has no command line.
    commands = [" ".join(each.as_dict(["cmdline"])["cmdline"] or ()) for each in children]
    assert not [command for command in commands if "multiprocess.resource_tracker" in command]


def test_zygote_leaves_out_what_only_some_members_need() -> None:
    """These modules would slow every start. A member loads them for its first HTTP client."""
    code = f"import sys, {', '.join(NODE_MODULES)}; print(*sys.modules)"
    loaded = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )

    modules = set(loaded.stdout.split())
    assert "conclave.node.api.server" in modules
    assert not modules & {"h11", "prometheus_client", "http.server", "conclave.node.api.http"}


def test_zygote_killed_leaves_the_child_and_its_status_to_us(tmp_path: Path) -> None:
    zygote = Zygote(MODULES)
    zygote.start()

    async def scenario() -> int:
        life = RunningChild(zygote, "wait", tmp_path / "log")
        await life.facts()
        os.kill(pid_of(zygote), signal.SIGKILL)
        assert life.child.signal(signal.SIGTERM)
        return await life.end()

    assert asyncio.run(scenario()) == -signal.SIGTERM
    zygote.start()
    assert psutil.pid_exists(pid_of(zygote))
    zygote.stop()
    assert zygote.pid is None


def test_zygote_starts_where_temporary_paths_are_long(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    long = tmp_path / ("x" * 100)
    long.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(long))
    zygote = Zygote(MODULES)
    zygote.start()

    assert asyncio.run(RunningChild(zygote, "exit 7", tmp_path / "log").end()) == 7
    assert tempfile.gettempdir() == str(long)
    zygote.stop()


def test_zygote_leaves_no_name_on_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A killed process cannot clean up, so there must be no file to delete."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    zygote = Zygote(MODULES)
    for _ in range(2):
        zygote.start()
        assert list(tmp_path.iterdir()) == []
        pid = pid_of(zygote)
        os.kill(pid, signal.SIGKILL)
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    zygote.start()

    asyncio.run(RunningChild(zygote, "exit 7", tmp_path / "log").end())

    zygote.stop()


def test_zygote_that_never_loads_is_ended(tmp_path: Path) -> None:
    (tmp_path / "endless.py").write_text("while True: pass\n")
    program = (
        "from conclave.cluster.process import zygote_main; zygote_main.LOAD_S = 1; "
        "zygote_main.run_zygote(0, 1, ['endless'])"
    )

    ended = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONPATH": str(tmp_path)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        timeout=PATIENCE_S,
    )

    assert ended.returncode == -signal.SIGALRM


KILLED_DURING_A_REQUEST = """
import os, signal, time
from multiprocess import forkserver, reduction
from conclave.cluster.process.zygote import Zygote

def die(*_):
    time.sleep(0.5)  # the zygote begins to read
    os.kill(os.getpid(), signal.SIGKILL)

def die_after(sent):
    connect = forkserver.connect_to_new_process
    return lambda descriptors: die(os.write(connect(descriptors)[1], sent))

{sabotage}
zygote = Zygote([])
zygote.start(by_fork=True)
zygote.fork("tiny", print, b"")
"""


@pytest.mark.parametrize(
    "sabotage",
    [
        "reduction.sendfds = die",
        "forkserver.connect_to_new_process = die_after(b'')",
        "forkserver.connect_to_new_process = die_after(reduction.pickle.dumps('half')[:-3])",
    ],
    ids=["no descriptors", "no data", "half of the data"],
)
def test_supervisor_killed_during_a_request_leaves_no_traceback(sabotage: str) -> None:
    """`up` would show it as the cause of the supervisor's end."""
    program = KILLED_DURING_A_REQUEST.format(sabotage=sabotage)

    ended = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=PATIENCE_S
    )

    assert (ended.returncode, ended.stderr) == (-signal.SIGKILL, "")
