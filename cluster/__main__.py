"""The fork server: a process with modules loaded, which forks one supervisor for each cluster.

    launcher (the user's program) ──► fork server ──► supervisor ──► zygote ──► nodes

The zygote does for nodes what the fork server does for supervisors: it saves Python's start.
`cluster.client.fork_server` runs `python -m conclave.cluster CHANNEL OWNER`. CHANNEL is the
descriptor of a socket, which carries one message for each cluster: the descriptors of a request, a
log and a progress pipe. The fork server ends with the process whose pid is OWNER, or when the
channel closes. Supervisors do not depend on it.

A supervisor forks its zygote before it starts a thread, so the zygote has these modules too. No
thread, event loop, ZeroMQ context or LevelDB handle may exist in the fork server.
"""

from __future__ import annotations

import gc
import os
import signal
import sys
import time
import traceback
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, NoReturn

from conclave import syscalls
from conclave.cluster.host.kept_code import KEPT, PACKAGES
from conclave.node.kernel import name_process, raise_open_files
from conclave.transport.readable import readable

CHILD_MODULES = ("multiprocess.popen_forkserver", "conclave.cluster.process.runner")
"""Modules that every zygote loads."""
NODE_MODULES = (
    *CHILD_MODULES,
    "conclave.cluster.process.child_main",
    "conclave.node.__main__",
    "conclave.node.member.fault_wiring",
)
ETCD_MODULES = (
    *CHILD_MODULES,
    "conclave.cluster.engine.child_main",
    "conclave.cluster.traffic.relay",
)
PROXY_MODULE = "conclave.cluster.traffic.proxy"
OUTSIDE_MODULES = (
    *CHILD_MODULES,
    "conclave.cluster.process.attendant",
    "conclave.cluster.traffic.child_main",
    PROXY_MODULE,
)
"""Modules that the zygote loads for a target, an etcd that others run."""
SUPERVISOR_MODULES = (
    "conclave.cluster.daemon.daemon",
    "conclave.cluster.operations.member_client",
    "multiprocess.popen_forkserver",
    "encodings.idna",  # for the first name of a host
)
SHARED_MODULES = (
    "conclave.cluster.host.installation",
    "conclave.cluster.process.child_main",
    "conclave.cluster.process.zygote",
    "conclave.node.proto",
    "conclave.transport.grpc",
    "conclave.node.metrics.status_page",
)
"""Modules that both supervisors and nodes need, and that take long to load."""
PYTHON_IGNORES = frozenset({signal.SIGPIPE, signal.SIGXFSZ})
"""Python turns these signals into errors of the write that caused them."""


def main(arguments: list[str]) -> None:
    """Run the fork server. The started process ends at once and its child continues."""
    import socket

    channel = socket.socket(fileno=int(arguments[0]))
    try:
        owner = syscalls.pidfd_open(int(arguments[1]))
    except ProcessLookupError:
        return
    if os.fork() != 0:
        os._exit(0)
    os.setsid()
    os.chdir("/")
    os.umask(0o077)  # files of supervisors and nodes are for this user alone
    drop_inherited({0, 1, 2, channel.fileno(), owner})
    own = syscalls.pidfd_open(os.getpid())
    socket.send_fds(channel, [b"\0"], [own])
    os.close(own)
    name_process("conclave-fork")
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel removes ended supervisors
    KEPT.keep(PACKAGES, syscalls.memfd_create)
    # The first supervisor and its zygote load the other modules at the same time. For a program
    # that starts more clusters, it is worth loading them here.
    failure = load(SHARED_MODULES)
    first = True
    while request := receive(channel, owner):
        if not first:
            failure = failure or load((*NODE_MODULES, *SUPERVISOR_MODULES, PROXY_MODULE))
        first = False
        if os.fork() == 0:
            supervise(request, failure)
        for descriptor in request:
            os.close(descriptor)


def drop_inherited(keep: set[int]) -> None:
    """Drop what a process inherits from its caller: open descriptors, which would keep the caller's
    locks and pipes held, and blocked or ignored signals.

    Args:
        keep: descriptors to leave open.
    """
    from conclave.cluster.process.zygote_main import close_all_but

    close_all_but(keep)
    for number in signal.valid_signals() - PYTHON_IGNORES:
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


def load(modules: Iterable[str]) -> str | None:
    """Import modules. Returns the traceback of a failure for the supervisor's log, if any."""
    from importlib import import_module

    from conclave.cluster.process.zygote_main import avoid_dill

    gc.disable()  # a collection would find nothing
    avoid_dill()
    try:
        for module in modules:
            import_module(module)
    except Exception:
        return traceback.format_exc()
    gc.freeze()  # so that a collection in a child does not copy every shared page
    gc.enable()
    return None


def receive(channel: Any, owner: int) -> list[int]:
    """Wait for the descriptors of the next request; [] = the owner has ended."""
    import socket

    if owner in readable(channel.fileno(), owner):
        return []
    with suppress(ConnectionResetError):
        _, descriptors, _, _ = socket.recv_fds(channel, 16, 3)
        return descriptors
    return []


def supervise(request: list[int], failure: str | None) -> NoReturn:
    """Run the supervisor of one cluster in a forked process.

    `failure` is the traceback of a failed import. If there is one, it is only logged.
    """
    from conclave.cluster.process.zygote_main import close_all_but

    content, log, progress = request
    code = 1
    try:
        launched_at = time.monotonic()
        os.dup2(log, 1)
        os.dup2(log, 2)
        os.set_inheritable(progress, False)
        os.setsid()
        close_all_but({0, 1, 2, content, progress, *KEPT.descriptors()})
        KEPT.holder = os.getpid()  # the fork server may exit first
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        # A launcher that times out may send SIGTERM at any point. The event loop handles it: an
        # exception from a signal handler could leave folders behind, or locks of libraries held.
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        os.write(progress, b'{"pid": %d}\n' % os.getpid())
        if failure:
            sys.stderr.write(failure)
        else:
            code = run(content, progress, launched_at)
    except BaseException:
        traceback.print_exc()
    finally:
        # Not sys.exit: a thread may still wait for a zygote that has ended.
        sys.stderr.flush()
        os._exit(code)


def run(content: int, progress: int, launched_at: float) -> int:
    """Take over the launcher's environment, start the zygote, and run the supervisor."""
    import json

    from conclave.cluster.host.digest_key import adopt_digest_key
    from conclave.cluster.process.zygote import Zygote

    with open(content, "rb") as file:
        file.seek(0)
        request = json.load(file)
    adopt_launcher_environment(request["environment"], request["limits"])
    adopt_digest_key(bytes.fromhex(request["digest_key"]))
    # A pidfd, so that a later process with the same pid is not mistaken for the owner.
    owner = None if request["owner"] is None else syscalls.pidfd_open(request["owner"])
    real = request["config"]["engine"] == "etcd"
    outside = bool(request["config"].get("target"))
    zygote = Zygote(OUTSIDE_MODULES if outside else ETCD_MODULES if real else NODE_MODULES)
    zygote.start(by_fork=True)
    name_process("conclave")
    gc.disable()  # until all modules are loaded
    from dataclasses import replace

    from conclave.cluster.daemon import daemon
    from conclave.cluster.management.program import NODE, etcd_program, external_program
    from conclave.cluster.settings.config import ClusterConfig
    from conclave.node.unsynced import skip_syncs
    from conclave.transport.own_source import use_own_source

    gc.freeze()
    gc.enable()
    try:
        config = ClusterConfig.from_document(request["config"])
        if config.unsafe_no_fsync:
            skip_syncs()  # after the fork of the zygote, because services may need privileges
        if config.capabilities.runs_members:
            use_own_source()
        program = external_program(config) if outside else etcd_program() if real else NODE
        program = replace(program, conclave=tuple(request["conclave"]))
        return daemon.run(
            config, zygote, progress, launched_at, program, owner=owner, owner_pid=request["owner"]
        )
    finally:
        # A launcher that times out may end this process before `run` owns the zygote.
        zygote.stop(at_once=True)


def adopt_launcher_environment(
    environment: dict[str, str], limits: dict[str, tuple[int, int]]
) -> None:
    """Use the environment variables and resource limits of the launcher."""
    import random
    import resource

    for name in os.environ.keys() - environment.keys():
        del os.environ[name]
    for name, value in environment.items() - os.environ.items():
        os.environ[name] = value
    time.tzset()
    for number, (soft, hard) in limits.items():
        with suppress(OSError, ValueError):  # a limit that this system does not let us change
            if resource.getrlimit(int(number)) != (soft, hard):
                resource.setrlimit(int(number), (soft, hard))
    raise_open_files()  # each client of the dashboard needs one
    random.seed()


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    finally:
        os._exit(0)
