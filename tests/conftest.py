"""Options of the whole suite."""

from __future__ import annotations

import gc
import os
import signal

import pytest
from hypothesis import settings

from tests.support.etcd_choice import name_etcd

# grpcio's handler for fork() waits for its threads, at times for ever, and no alarm ends that wait.
# No test uses gRPC in a forked child.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

name_etcd()

# Python's default of 700 suits small programs. The suite has millions of objects.
gc.set_threshold(50_000, 20, 100)

pytest_plugins = [
    "tests.support.groups",
    "tests.support.marks",
    "tests.support.no_cloud",
    "tests.support.skips",
    "tests.support.time_limit",
    "tests.support.times",
]

collect_ignore = ["languages"]  # `make test-languages` builds the programs for these tests

settings.register_profile("suite", deadline=None)  # no test passes or fails by the clock
settings.load_profile("suite")


def pytest_configure() -> None:
    """A process that a script starts in the background ignores interrupts, one that `nohup` starts
    the end of its terminal, and so do their children. Tests that send such a signal would wait for
    ever."""
    for number, usual in (
        (signal.SIGINT, signal.default_int_handler),
        (signal.SIGHUP, signal.SIG_DFL),
    ):
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, usual)


def pytest_collection_finish() -> None:
    """Exempt the collected tests from later garbage collections."""
    gc.freeze()


def pytest_addoption(parser: pytest.Parser) -> None:
    """`--rewrite`: scenario scripts take what they get for what they expect; read the diff.
    `--crash-seeds`: damage and crashes of the store, from a selection to hours."""
    parser.addoption(
        "--rewrite",
        action="store_true",
        help="rewrite the expected output of scenario scripts instead of comparing it",
    )
    parser.addoption(
        "--crash-seeds",
        type=int,
        default=2,
        help="how many seeds the tests of damaged and crashed stores take",
    )


@pytest.fixture
def rewrite(request: pytest.FixtureRequest) -> bool:
    """Whether scripts are to be rewritten."""
    return bool(request.config.getoption("--rewrite"))
