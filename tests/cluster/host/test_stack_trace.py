"""An excerpt has the message and the first frames of what real programs print when they crash."""

import json
import os
import shutil
import subprocess
import sys
from random import Random

import pytest

from conclave.cluster.host.log_file import failure_lines
from conclave.cluster.host.stack_trace import GAP, crash_location, log_excerpt

pytestmark = pytest.mark.timeout(600)
NOISE = [f"request {number}" for number in range(100)]
GO = """package main

import ("os"; "runtime"; "sync")

func culprit() {
	switch os.Args[1] {
	case "nil":
		var pointer *int
		println(*pointer)
	case "fatal":
		new(sync.Mutex).Unlock()
	case "recovered":
		defer nest(9, func() {
			stack := make([]byte, 1<<16)
			println("Observed a panic: the reason\\n" + string(stack[:runtime.Stack(stack, false)]))
			os.Exit(1)
		})
	}
	panic("the reason")
}

func nest(depth int, call func()) { if depth == 0 { call() } else { nest(depth-1, call) } }
func main() { nest(30, culprit) }
"""
RUST = """
fn culprit() { Err::<(), _>("the reason").unwrap() }
fn nest(depth: u8) { if depth == 0 { culprit() } else { nest(depth - 1) } }
fn main() { nest(30) }
"""
JAVA = """class Main {
  static void culprit() { throw new IllegalStateException("the reason\\nsecond line"); }
  static void nest(int depth) {
    try { if (depth == 0) culprit(); else nest(depth - 1); }
    catch (RuntimeException e) {
      throw depth % 10 == 9 ? new RuntimeException("at " + depth, e) : e;
    }
  }
  public static void main(String[] arguments) { nest(50); }
}
"""
PYTHON = """import json, sys
def culprit(): json.load(sys.stdin)
def nest(depth):
    try:
        nest(depth - 1) if depth else culprit()
    except ValueError as error:
        if depth % 10 == 9 and sys.argv[1] == "chain":
            raise ValueError(f"at {depth}") from error
        raise
try:
    nest(50)
except ValueError as error:
    if sys.argv[1] == "group":
        raise ExceptionGroup("tasks", [error]) from None
    raise
"""


@pytest.fixture
def output_of(tmp_path):
    def run(file, source, program, *arguments, **variables):
        if not shutil.which(program):
            pytest.skip(f"needs {program}")
        (tmp_path / file).write_text(source)
        done = subprocess.run(
            [program, *arguments],
            cwd=tmp_path,
            env=os.environ | variables,
            input="",
            capture_output=True,
            text=True,
        )
        return done.stderr.splitlines()

    return run


def assert_shown(output, *texts):
    """The texts stay after more output, after restarts, and in the excerpt of an excerpt."""
    for log in (output, [*NOISE, *output, *NOISE], [*output, "started"] * 5):
        first = log_excerpt(log, 8)
        for lines in (first, log_excerpt(first, 4)):
            assert all(each in "\n".join(lines) for each in texts), "\n".join(lines)
            assert len(lines) < 40
            assert log[-1].endswith(lines[-1][-2:])


def as_json(output):
    return [json.dumps({"level": "error", "error": "\n".join(output)})]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "message"),
    [
        ("panic", "panic: the reason"),
        ("nil", "nil pointer dereference"),
        ("fatal", "fatal error: sync: unlock of unlocked mutex"),
        ("recovered", "Observed a panic: the reason"),
    ],
)
def test_go(output_of, kind, message):
    assert_shown(output_of("main.go", GO, "go", "run", "main.go", kind), message, "main.culprit")


@pytest.mark.slow
def test_go_panic_in_the_logs_of_controller_runtime(output_of):
    stack = output_of("main.go", GO, "go", "run", "main.go", "recovered")[1:]
    fields = json.dumps({"panic": "the reason", "stacktrace": "\n".join(stack)})
    zap = [f"12:00:00\tERROR\tObserved a panic\t{fields}"]
    klog = [
        'E0101 "Observed a panic" panic="the reason" stacktrace=<',
        *(f"\t{it}" for it in stack),
    ]

    assert_shown(zap, "the reason", "\nmain.culprit")
    assert_shown(klog, "the reason", "main.culprit")
    assert crash_location(zap) == crash_location(klog) is not None


@pytest.mark.slow
def test_rust(output_of, tmp_path):
    assert not output_of("main.rs", RUST, "rustc", "-g", "main.rs")
    for backtrace, frame in (("0", "main.rs:2"), ("1", "::culprit"), ("full", "::culprit")):
        output = output_of("main.rs", RUST, tmp_path / "main", RUST_BACKTRACE=backtrace)

        assert_shown(output, "the reason", frame)


def test_rust_with_the_message_in_the_first_line():
    assert_shown(["thread 'main' panicked at 'the reason', src/main.rs:2:5"], "the reason")


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("javac"), reason="needs a JDK")
def test_java(output_of):
    output = output_of("Main.java", JAVA, "java", "Main.java")

    for log in (output, as_json(output)):
        assert_shown(log, "Exception: at 49", "the reason\nsecond line\n\tat Main.culprit")


@pytest.mark.parametrize(("kind", "outer"), [("plain", ""), ("chain", "at 49"), ("group", "tasks")])
def test_python(output_of, kind, outer):
    output = output_of("main.py", PYTHON, sys.executable, "main.py", kind)

    for log in (output, as_json(output)):
        assert_shown(log, "JSONDecodeError: Expecting value", "in culprit", "in raw_decode", outer)


@pytest.mark.parametrize("kind", ["plain", "chain"])
def test_crash_location_is_the_innermost_line_of_the_program(output_of, kind):
    output = output_of("main.py", PYTHON, sys.executable, "main.py", kind)

    assert crash_location(log_excerpt([*output, *NOISE], 8)).endswith('main.py", line 2')


def test_crash_location_does_not_depend_on_the_input_or_the_callers():
    def log(value, caller):
        return [
            f"panic: cannot parse '{value}'",
            "goroutine 7 [running]:",
            "k8s.io/apimachinery/pkg/api/resource.MustParse({0x1})",
            "\t/go/pkg/mod/k8s.io/apimachinery@v0.30.0/pkg/api/resource/quantity.go:139 +0x17",
            "main.size({0xc0})",
            "\t/src/size.go:12 +0x2c",
            f"main.{caller}()",
            f"\t/src/{caller}.go:40 +0x3",
            "ERROR Reconciler error: panic: cannot parse [recovered]",
        ]

    assert {crash_location(log("a", "create")), crash_location(log("b", "update"))} == {
        "/src/size.go:12"
    }
    assert crash_location(NOISE) is None


def test_output_without_a_stack_trace_keeps_only_its_end():
    assert log_excerpt(["do not panic", *NOISE], 2) == NOISE[-2:]
    assert log_excerpt([], 2) == []


def test_first_panic_and_last_two_are_shown():
    lines = log_excerpt([*(f"panic: {each}" for each in "vwxyz"), *NOISE], 1)

    assert lines == ["panic: v", GAP, "panic: y", "panic: z", GAP, NOISE[-1]]


def test_interleaved_and_incomplete_traces_keep_the_last_line():
    pieces = [
        *("", GAP, "panic: a", "goroutine 1 [running]:", "\ta.go:1", "\tat a.b(C)", "\t... 1 more"),
        *("thread 'a' panicked at b", "stack backtrace:", "  0: a", '  File "a"', "Caused by: a"),
        "Traceback (most recent call last):",
    ]
    random = Random(1)
    for _ in range(3_000):
        log = random.choices(pieces, k=6)

        assert log_excerpt(log, 1)[-1] == log[-1]


def test_log_file_is_searched_far_back_but_not_before_the_offset(tmp_path):
    earlier = "panic: earlier\n"
    (tmp_path / "log").write_text(earlier + "panic: now\n" + "request\n" * 50_000)

    assert failure_lines(tmp_path / "log", 1, len(earlier)) == ["panic: now", GAP, "request"]
