"""Ends the process with a reason when a memory-mapped file fails (SIGBUS).

LevelDB maps its tables, `store.mark` its file, and the system maps libraries. The kernel reports a
failure there by a signal instead of an error, which by default ends the process without a reason.

    cause                                                     result
    the mark file or a table ends before the accessed page    damaged data, exit 71
    the page cannot be read                                   failed to read from disk, exit 70
    the page cannot be written (full copy-on-write disk)      failed to write to disk, exit 70
    no file: broken memory, kill -BUS                         the process dies of the signal

A handler of `signal.signal` runs only after the interrupted C code has returned, but that code
would touch the same page again forever. So the handler is a C function made by ctypes. It may run
Python because the signal interrupts a plain memory access, not an allocator.

Source: sigaction(2), mmap(2). The layout of `struct sigaction` is that of glibc and musl on x86-64
and aarch64.
"""

from __future__ import annotations

import ctypes
import mmap
import os
import signal
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from conclave.store.directory import DataDirectory
from conclave.store.fatal import EXIT_QUARANTINE, EXIT_STORAGE, OnExit, exit_process

MACHINES: Final = ("x86_64", "aarch64")
SA_SIGINFO: Final = 4
CODE_OFFSET, ADDRESS_OFFSET = 8, 16
"""Offsets of `si_code` and `si_addr` in `siginfo_t`."""
BUS_ADRERR: Final = 2
"""The code for a page that cannot be accessed. Other codes mean broken memory or a signal sent by a
process."""

_kept: list[Any] = []
"""Keeps the C function alive as long as the process."""


@dataclass(frozen=True, slots=True)
class MappedByte:
    """The accessed byte of a mapped file."""

    path: str
    offset: int
    writable: bool


def end_on_bus_error(directory: DataDirectory, on_exit: OnExit) -> None:
    """Install a SIGBUS handler that ends this process by `store.fatal` when a mapped file fails.

    Where no handler can be installed, the process dies of the signal.
    """
    if os.uname().machine not in MACHINES:
        return
    handler_type = ctypes.CFUNCTYPE(None, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)

    class Action(ctypes.Structure):
        _fields_ = (
            ("handler", handler_type),
            ("mask", ctypes.c_byte * 128),
            ("flags", ctypes.c_int),
            ("restorer", ctypes.c_void_p),
        )

    before = Action()
    set_action = ctypes.CDLL(None).sigaction

    def caught(_: int, info: int, __: int) -> None:
        code = ctypes.c_int.from_address(info + CODE_OFFSET).value
        try:
            if code == BUS_ADRERR:
                address = ctypes.c_size_t.from_address(info + ADDRESS_OFFSET).value
                if (mapped := mapped_byte_at(address)) is not None:
                    exit_process(directory.fatal_path, on_exit, *exit_reason(mapped, directory))
        finally:
            # The interrupted access runs again and ends the process by the default action.
            set_action(signal.SIGBUS, ctypes.byref(before), None)
            if code <= 0:  # sent by a process: it does not repeat by itself
                os.kill(os.getpid(), signal.SIGBUS)

    try:
        handler = handler_type(caught)
    except (MemoryError, OSError):  # the system does not allow generated code
        return
    _kept.append(handler)
    set_action(signal.SIGBUS, ctypes.byref(Action(handler, flags=SA_SIGINFO)), ctypes.byref(before))


def mapped_byte_at(address: int) -> MappedByte | None:
    """The mapped file at an address of this process; None if no file is mapped there."""
    with open("/proc/self/maps", encoding="utf-8", errors="surrogateescape") as maps:
        for line in maps:
            span, rights, offset, _, _, *path = line.rstrip("\n").split(maxsplit=5)
            start, end = (int(bound, 16) for bound in span.split("-"))
            if start <= address < end:
                if not path:
                    return None
                return MappedByte(path[0], int(offset, 16) + address - start, "w" in rights)
    return None


def exit_reason(mapped: MappedByte, directory: DataDirectory) -> tuple[int, str]:
    """Exit code and reason, found by accessing the same page with ordinary system calls."""
    file, mark = Path(mapped.path), directory.mark_path.resolve()
    ours = file.parent == mark.parent
    of_database = file == mark or file.parent == directory.path.resolve()
    name = file.name if ours or of_database else mapped.path
    page = mapped.offset - mapped.offset % mmap.PAGESIZE
    refused = "failed to read from disk"
    try:
        descriptor = os.open(file, os.O_RDWR if ours and mapped.writable else os.O_RDONLY)
        size = os.fstat(descriptor).st_size
        if page >= size:
            code = EXIT_QUARANTINE if of_database else EXIT_STORAGE
            return code, f"{name} was truncated while in use: it has only {size} bytes"
        content = os.pread(descriptor, min(mmap.PAGESIZE, size - page), page)
        if ours and mapped.writable:
            refused = "failed to write to disk"
            os.pwrite(descriptor, content, page)
            os.fsync(descriptor)
    except OSError as error:
        return EXIT_STORAGE, f"{refused}: {name}: {error.strerror}"
    return EXIT_STORAGE, f"{refused}: {name}"
