"""Failpoints for any release of conclave. Each Python process of a sandbox loads this module.

An *effect* is a rename, a deletion, a line in `events.jsonl`, or a connection of the command.
`interrupt` in `faults.sh` names an effect by its number, counted over all processes. The process
that reaches it sends the signal, before the effect happens.
"""

import os
import signal
import sys
import time

WORK = os.path.dirname(sys.prefix)
ARMED, EFFECTS, BARRIER = (f"{WORK}/tmp/{name}" for name in ("armed", "effects", "barrier"))
LOCKS = ("volume/data/supervisor.lock", "disk/home/conclave/default/supervisor.lock")
AUDITED = frozenset({"os.rename", "os.remove", "os.rmdir", "socket.connect"})
LINE_BYTES = 128
BARRIER_WAIT_S = 5
real_write = os.write


def install() -> None:
    if os.write is real_write:  # Python may read a .pth file twice
        os.write = write
        sys.addaudithook(audit)


def write(descriptor: int, content: bytes) -> int:
    """`os.write` raises no audit event."""
    link = f"/proc/self/fd/{descriptor}"
    if os.path.exists(ARMED) and os.path.realpath(link).endswith("events.jsonl"):
        count("event", bytes(content).partition(b'"type":')[2][:60].decode(errors="replace"))
    return real_write(descriptor, content)


def audit(event: str, details: tuple) -> None:
    if event not in AUDITED:
        return
    if event == "socket.connect":
        if os.environ.pop("OVERLAP", ""):
            await_other_command()
        count(event, str(details[1]))
    elif not is_routine(event, str(details[0])):
        count(event, str(details[0]))


def is_routine(event: str, path: str) -> bool:
    """Bytecode, sockets and the single files of a deleted tree outnumber all other effects."""
    is_in_tree = event == "os.remove" and "/" not in path and not path.endswith(".json")
    return is_in_tree or ".py" in path or "/sockets/" in path


def await_other_command() -> None:
    """Let two commands reach the supervisor at the same time, however long their imports take."""
    with open(BARRIER, "a") as file:
        file.write("arrived\n")
    deadline = time.monotonic() + BARRIER_WAIT_S
    while len(words_in(BARRIER)) < 2 and time.monotonic() < deadline:
        time.sleep(0.002)


def count(effect: str, subject: str) -> None:
    if not (armed := words_in(ARMED)):
        return
    how, number, command = armed[0], int(armed[1]), int(armed[2])
    if effect == "socket.connect" and os.getpid() != command:
        return
    # All lines have one length, so the offset after the append is an atomic counter.
    line = f"{effect} {subject.strip()}".encode()[: LINE_BYTES - 1].ljust(LINE_BYTES - 1)
    with open(EFFECTS, "ab", buffering=0) as file:
        file.write(line + b"\n")
        is_reached = file.tell() == number * LINE_BYTES
    if is_reached:
        send_signal(how, command)


def send_signal(how: str, command: int) -> None:
    victims = [] if how == "kill-supervisor" else [command]
    if how in ("kill-supervisor", "kill-both"):
        victims += [int(pid) for lock in LOCKS for pid in words_in(f"{WORK}/{lock}")[:1]]
    for pid in sorted(victims, key=lambda pid: pid == os.getpid()):
        try:
            os.kill(pid, signal.SIGINT if how == "ctrl-c" else signal.SIGKILL)
        except ProcessLookupError:
            continue


def words_in(path: str) -> list[str]:
    try:
        with open(path) as file:
            return file.read().split()
    except OSError:
        return []
