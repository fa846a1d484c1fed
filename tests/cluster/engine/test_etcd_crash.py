"""Whether the end of a real etcd's log blames its store."""

import pytest

from conclave.cluster.engine.etcd_crash import store_fault

AT_WORK = '{"level":"warn","msg":"simple token is not cryptographically signed"}'
PAGE = ["fatal error: fault", "goroutine 1 [running]:", "go.etcd.io/bbolt.(*Tx).page(0x1, 0x2)"]


def logged(level, message, error):
    return f'{{"level":"{level}","msg":"{message}","error":"{error}","stacktrace":"main.main"}}'


@pytest.mark.parametrize(
    ("lines", "fault"),
    [
        ([logged("fatal", "discovery failed", "walpb: crc mismatch")], "walpb: crc mismatch"),
        ([logged("panic", "failed to open database", "invalid database")], "invalid database"),
        ([logged("fatal", "discovery failed", "proto: illegal tag 0")], "proto: illegal tag 0"),
        (PAGE, "its database is damaged"),
        (["panic: cannot use none as id"], "cannot use none as id"),
        ([logged("fatal", "discovery failed", "bind: address already in use")], ""),
        ([logged("panic", "failed to open database", "permission denied"), *PAGE[1:]], ""),
        ([logged("fatal", "failed to commit tx", "no space left on device"), *PAGE[1:]], ""),
        (["fatal error: out of memory", *PAGE[1:]], ""),
        (["SIGABRT: abort", *PAGE[1:]], ""),
        ([*PAGE, AT_WORK], ""),
        ([], ""),
    ],
)
def test_only_a_crash_of_the_last_process_in_its_store_counts(lines, fault):
    assert store_fault([AT_WORK, *lines]) == fault
