"""An excerpt has the error of a log, in each usual format, and neither its start nor two stacks."""

import json

import pytest

from conclave.cluster.host.log_errors import error_excerpt, excerpt_with_errors
from conclave.cluster.host.log_file import error_lines, failure_lines

START = [
    '2026-01-01T10:00:00Z\tINFO\tStarting workers\t{"controller": "db", "errors": 0}',
    '{"level":"info","msg":"no error so far"}',
    "I0101 10:00:00.000000       1 leaderelection.go:257] attempting to acquire leader lease",
    "[2026-01-01 10:00:00,000] kopf._core.engines.a [INFO    ] Authentication has finished.",
    "listening on :8080",
] * 3
FRAMES = [
    "github.com/go-logr/zapr.(*zapLogger).Error",
    "\t/go/zapr.go:279",
    "sigs.k8s.io/controller-runtime/pkg/internal/controller.(*Controller[...]).Start.func2.2",
    "\t/go/controller.go:255",
] * 3
FIELDS = {"controller": "db", "error": 'secret "db" not found'}
ZAP = {"level": "error", "ts": 1.5, "msg": "Reconciler error", **FIELDS}
RECONCILER = 'ERROR Reconciler error: secret "db" not found'
GO_STACK = ["goroutine 7 [running]:", "main.culprit()", "\t/src/main.go:7 +0x2c"]


@pytest.mark.parametrize(
    ("lines", "shown"),
    [
        ([json.dumps(ZAP | {"stacktrace": "\n".join(FRAMES)})], RECONCILER),
        ([f"10:00:01\tERROR\tReconciler error\t{json.dumps(FIELDS)}", *FRAMES], RECONCILER),
        (
            [r'E0101 10:00:01.5 1 a.go:3] "Reconciler error" err="secret \"db\" not found" a="b"'],
            RECONCILER,
        ),
        (['time=10:00:01 level=error msg="sync failed" err="EOF" a=b'], "ERROR sync failed: EOF"),
        (["[10:00:01,000] kopf.objects [ERROR   ] [a/b] It failed."], "ERROR [a/b] It failed."),
        (["ERROR:root:no route"], "ERROR root:no route"),
        (["10:00:01.000 [main] ERROR com.shop.App - no route"], "ERROR com.shop.App - no route"),
        (["2026-01-01T10:00:01Z ERROR shop: no route"], "ERROR shop: no route"),
        (['{"fields":{"message":"no route"},"level":"ERROR"}'], "ERROR no route"),
        (["Error: no route"], "Error: no route"),
    ],
)
def test_error_is_shown_once_without_the_lines_of_a_start(lines, shown):
    log = [*START, *lines, *lines, *START]

    assert error_excerpt(log) == error_excerpt(excerpt_with_errors(log, 8)) == [shown]


def test_log_without_an_error_has_no_excerpt():
    assert error_excerpt(START) == []


def test_recovered_panic_has_one_stack():
    fields = {"msg": "Observed a panic", "panic": "nil map", "stacktrace": "\n".join(GO_STACK)}
    observed = json.dumps({"level": "error", **fields})
    log = [*START, observed, "panic: nil map [recovered]", "", *GO_STACK, *START]

    lines = error_excerpt(log)

    assert lines == ["ERROR Observed a panic", "panic: nil map [recovered]", *GO_STACK]


@pytest.mark.parametrize(
    "stack",
    [
        ["Traceback (most recent call last):", '  File "a.py", line 1', "    f()", "KeyError: 1"],
        ["java.lang.IllegalStateException: no route", "\tat Main.culprit(Main.java:2)"],
        ["thread 'main' panicked at src/main.rs:2:5:", "no route"],
    ],
    ids=["python", "java", "rust"],
)
def test_repeated_exception_has_one_stack(stack):
    assert error_excerpt([*START[:4], *stack, *START[:4], *stack, *START[:4]]) == stack


def test_ended_program_keeps_its_last_words():
    assert error_excerpt([*START, "Error: a", START[0], "giving up"], 4) == [
        "Error: a",
        "giving up",
    ]
    assert error_excerpt(START[:3], 4) == ["INFO attempting to acquire leader lease"]


def test_file_keeps_an_early_error_only_for_the_report(tmp_path):
    """Entries of `accept` contain the text of `failure_lines`."""
    (tmp_path / "log").write_text("Error: no route\n" + "request\n" * 100)

    assert error_lines(tmp_path / "log", 1) == ["Error: no route", "…", "request"]
    assert failure_lines(tmp_path / "log", 1) == ["request"]
