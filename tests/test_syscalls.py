"""The calls work the same whether Python has them or not."""

import errno
import fcntl
import os
import runpy
import signal
import socket
import subprocess
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from conclave import syscalls

MODULES = {"os": os, "signal": signal, "fcntl": fcntl, "socket": socket}
RULES = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text())
BANNED = [
    name.split(".")
    for name, rule in RULES["tool"]["ruff"]["lint"]["flake8-tidy-imports"]["banned-api"].items()
    if "conclave.syscalls" in rule["msg"]
]


@pytest.fixture(params=["as built", "without the names"])
def calls(request):
    with pytest.MonkeyPatch.context() as patch:
        if request.param == "without the names":
            for module, name in BANNED:
                patch.delattr(MODULES[module], name, raising=False)
        return SimpleNamespace(**runpy.run_path(syscalls.__file__))


def test_each_banned_name_is_supplied_and_constants_are_pythons():
    for module, name in BANNED:
        ours = getattr(syscalls, name)
        assert ours == getattr(MODULES[module], name, ours), name


def test_process_is_signalled_and_reaped_by_its_pidfd(calls):
    with subprocess.Popen(["sleep", "60"]) as child:
        pidfd = calls.pidfd_open(child.pid)
        calls.pidfd_send_signal(pidfd, signal.SIGTERM)
        ended = os.waitid(calls.P_PIDFD, pidfd, os.WEXITED | os.WNOWAIT)

    assert (ended.si_pid, ended.si_status) == (child.pid, signal.SIGTERM)
    assert not os.get_inheritable(pidfd)
    with pytest.raises(ProcessLookupError):
        calls.pidfd_send_signal(pidfd, 0)
    os.close(pidfd)


def test_memfd_has_its_name_and_takes_seals(calls):
    with open(calls.memfd_create("päge", calls.MFD_ALLOW_SEALING), "wb") as file:
        fcntl.fcntl(file, calls.F_ADD_SEALS, calls.F_SEAL_GROW)

        assert os.readlink(f"/proc/self/fd/{file.fileno()}") == "/memfd:päge (deleted)"
        assert fcntl.fcntl(file, calls.F_GET_SEALS) & calls.F_SEAL_GROW
        with pytest.raises(PermissionError):
            file.truncate(1)


def test_descriptors_are_not_inherited_by_default(calls):
    for descriptor in (calls.memfd_create("page"), calls.eventfd(0)):
        assert not os.get_inheritable(descriptor)
        os.close(descriptor)


def test_eventfd_adds_up_and_is_empty_after_a_read(calls):
    counter = calls.eventfd(1, calls.EFD_NONBLOCK | calls.EFD_CLOEXEC)
    calls.eventfd_write(counter, 2**40)

    assert calls.eventfd_read(counter) == 2**40 + 1
    with pytest.raises(BlockingIOError):
        calls.eventfd_read(counter)
    os.close(counter)


@pytest.mark.parametrize("calls", ["without the names"], indirect=True)
def test_unknown_machine_is_told_that_python_lacks_the_call(calls, monkeypatch):
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(machine="s390x"))

    with pytest.raises(OSError, match="this Python was built without memfd_create") as raised:
        calls.memfd_create("page")
    assert raised.value.errno == errno.ENOSYS
