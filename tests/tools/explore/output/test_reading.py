"""The output of a failed test shows the injected error, a wrong result, or is unclear."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.tools.explore.output.doubts import review
from conclave.tools.explore.output.lines import printed_lines
from conclave.tools.explore.output.messages import count_failed, forms_of, messages_in
from conclave.tools.explore.output.reading import Reaction, Shows, decide
from conclave.tools.explore.output.spellings import HTTP_ERROR, SERVER_ERROR

ERROR, WRONG = "etcdserver: request timed out", "8 free + 1 sold != 10"
STOPPED = Reaction([SERVER_ERROR, HTTP_ERROR], has_failed_request=True, needed_s=2)
WENT_ON = STOPPED._replace(went_on=True, waited_s=10)
REPEATED = WENT_ON._replace(is_sent_again=True, is_repeated=True)
RUNNERS = {
    "go": "--- FAIL: TestSell (0.02s)\n    a_test.go:9: using a/\n    a_test.go:31: {}\nFAIL",
    "testify": "--- FAIL: TestSell (0.02s)\n    a_test.go:31:\n"
    "        \tError Trace:\t/src/a_test.go:31\n        \tError:      \t{}\nFAIL\tshop\t0.1s",
    "ginkgo": "• [FAILED] [0.1 seconds]\nShop [It] sells\n/src/a_test.go:20\n\n"
    "  [FAILED] Unexpected:\n      {}\n  In [It] at: /src/a_test.go:31\n------\n"
    "FAIL! -- 0 Passed | 1 Failed",
    "pytest": "____ test_sell ____\n\n    def test_sell():\n        try:\n>           sell()\n"
    "        except ConnectionFailedError:\nE       OSError: {}\n\ntest_a.py:9: OSError\n"
    "==== 1 failed in 0.1s ====",
    "unittest": "ERROR: test_sell (a.Shop.test_sell)\n------\nTraceback (most recent call last):\n"
    '  File "a.py", line 9, in test_sell\n    sell(ConnectionFailedError)\nOSError: {}\n\n'
    "Ran 1 test in 0.1s\n\nFAILED (errors=1)",
    "testtools": 'a._StringException: Traceback (most recent call last):\n  File "a.py", line 9\n'
    "    sell()\nOSError: {}\n1 failed in 0.1s",
    "maven": "[ERROR] a.ShopTest.sells -- Time elapsed: 1 s <<< ERROR!\na.ShopException: no\n"
    "\tat a.Shop.sell(Shop.java:9)\nCaused by: a.Exception: {}\n\tat a.Shop.put(Shop.java:3)\n\n"
    "[ERROR] Tests run: 1, Failures: 0, Errors: 1\n[ERROR] Failed to execute goal",
    "junit": "Failures (1):\n  JUnit Jupiter:ShopTest:sells()\n    => a.ApiException: Message:\n"
    "body: {}\nheaders: none\n       a.Shop.sell(Shop.java:9)\n[   1 tests failed   ]",
    "mocha": "  1 failing\n\n  1) shop\n       sells:\n     Error: {}\n      at f (a.js:1:2)\n"
    "  for call at\n      at g (a.js:3:4)",
    "jest": "  ● sells\n\n    {}\n\n    > 9 | sell(GRPCUnavailableError)\n\n"
    "      at f (a.js:9:1)\n\nTests:       1 failed, 1 total",
    "tap": "# Subtest: shop\n    not ok 1 - sells\n      ---\n      error: '{}'\n      ...\n"
    "not ok 1 - shop\n  failureType: 'subtestsFailed'\n# fail 1",
    "rust": "test sells ... FAILED\n\nthread 'sells' panicked at a.rs:9:5:\n{}\n"
    "note: run with `RUST_BACKTRACE=1`\n\ntest result: FAILED. 0 passed; 1 failed",
    "script": "FAIL: {}",
    "log.Fatal": "2026/01/01 12:00:00 {}\nexit status 1",
}
LOGS = [
    f'{{"level":"warn","msg":"retrying of unary invoker failed","error":"{ERROR}"}}',
    f"2026-01-01T12:00:00Z\tERROR\tReconciler error\t{ERROR}\na.io/b.Reconcile\n\t/src/b.go:3",
    f"E0101 12:00:00.000000    1 b.go:3] {ERROR}",
    f"WARNING:root:{ERROR}",
    f"[main] WARN a.Shop - {ERROR}",
]


def read(output, reaction, clean=""):
    printed = printed_lines(output.splitlines())
    messages = messages_in(printed, forms_of(clean.splitlines()))
    return review(decide(messages, reaction), messages, count_failed(printed), reaction)


@pytest.mark.parametrize("runner", RUNNERS)
def test_returned_error_is_recognised(runner):
    assert read(RUNNERS[runner].format(ERROR), STOPPED).shows is Shows.ERROR


@pytest.mark.parametrize("runner", RUNNERS)
@pytest.mark.parametrize(
    ("before", "reaction"),
    [("", STOPPED), (f"retrying: {ERROR}", REPEATED), *((log, WENT_ON) for log in LOGS)],
)
def test_wrong_result_is_shown_without_a_handled_error(runner, before, reaction):
    reading = read(f"{before}\n{RUNNERS[runner].format(WRONG)}", reaction)

    text = "\n".join(reading.lines)
    assert (reading.shows, WRONG in text, ERROR in text) == (Shows.WRONG, True, False)


@pytest.mark.parametrize("runner", RUNNERS)
@pytest.mark.parametrize("message", [ERROR, f"sold twice, with the log: {ERROR}"])
def test_error_does_not_explain_a_failure_after_a_retry(runner, message):
    assert read(RUNNERS[runner].format(message), REPEATED).shows is Shows.UNCLEAR


@pytest.mark.parametrize(
    ("runner", "dump"),
    [
        ("go", "    a_test.go:5: log: 2026/01/01 12:00:00 retrying: {}"),
        ("pytest", "---- Captured stdout call ----\nretrying: {}"),
        ("maven", "retrying: {}"),
        ("tap", "# retrying: {}"),
        ("rust", "retrying: {}"),
    ],
)
@pytest.mark.parametrize(("reaction", "shows"), [(REPEATED, Shows.WRONG), (WENT_ON, Shows.UNCLEAR)])
def test_log_after_a_failure_does_not_hide_it(runner, dump, reaction, shows):
    reading = read(f"{RUNNERS[runner].format('sold twice')}\n{dump.format(ERROR)}", reaction)

    assert (reading.shows, "sold twice" in "\n".join(reading.lines)) == (shows, True)


@pytest.mark.parametrize(
    "spelling",
    [
        "rpc error: code = Unavailable desc = other words",
        "Timeout: request did not complete within requested timeout",
        "io.grpc.StatusRuntimeException: UNAVAILABLE",
        "ApiException: HTTP response code: 504",
        "etcd3.exceptions.ConnectionFailedError: etcd connection failed",
        "kubernetes.client.exceptions.ApiException: (429)",
        "HTTP Error 503: Service Unavailable",
        "Execution prevented because the circuit breaker is open",
        "HTTP-Code: 504",
        "GRpcStatus(Status { code: Unavailable })",
    ],
)
def test_client_has_its_own_spelling(spelling):
    assert read(spelling, STOPPED).shows is Shows.ERROR


BOTH = f"    a_test.go:9: {ERROR}\n    a_test.go:31: {WRONG}"
TWO_TESTS = f"--- FAIL: TestA (0s)\n--- FAIL: TestB (0s)\n{BOTH}"
TEARDOWN = f"Error: {ERROR}\n  at f (a.js:1:1)\n\nTypeError: no x of undefined\n  at g (a.js:2:1)"
HANDLER = f"E   {ERROR}\nDuring handling of the above exception\nE   "
GAVE_UP = STOPPED._replace(gave_up=True)
IGNORED = WENT_ON._replace(is_write=True, kept_course=True)
EXISTS = REPEATED._replace(refusal="409 AlreadyExists")


@pytest.mark.parametrize(
    ("output", "reaction", "shows"),
    [
        (BOTH, REPEATED, Shows.WRONG),
        (BOTH, WENT_ON, Shows.UNCLEAR),
        (TWO_TESTS, REPEATED, Shows.UNCLEAR),
        (f"Error: {ERROR}\ncannot sell", STOPPED, Shows.ERROR),
        (f"Error: {ERROR}", REPEATED, Shows.UNCLEAR),
        (HANDLER + "ShopError: cannot sell", STOPPED, Shows.ERROR),
        (HANDLER + "ShopError: a is 1, but b is 0", WENT_ON, Shows.UNCLEAR),
        (HANDLER + "NameError: log", STOPPED, Shows.UNCLEAR),
        (f"--- FAIL: TestA (0s)\n  a_test.go:9: a=1 b=0 ({ERROR})", WENT_ON, Shows.UNCLEAR),
        (f"E   CalledProcessError: etcdctl\n\nError: {ERROR}", STOPPED, Shows.ERROR),
        ("got unchanged, want created", STOPPED._replace(is_write=True), Shows.UNCLEAR),
        (f"{ERROR}\nmoney is lost", WENT_ON._replace(is_alone=False), Shows.UNCLEAR),
        (RUNNERS["go"].format(ERROR), WENT_ON, Shows.ERROR),
        (RUNNERS["go"].format(ERROR), IGNORED, Shows.UNCLEAR),
        (f"{LOGS[0]}\nE   assert False", GAVE_UP, Shows.UNCLEAR),
        (f"{LOGS[0]}\npanic: runtime error: nil pointer dereference", GAVE_UP, Shows.WRONG),
        (TEARDOWN, STOPPED, Shows.ERROR),
        ("panic: runtime error: nil pointer dereference", STOPPED, Shows.WRONG),
        ("", REPEATED, Shows.WRONG),
        ("", STOPPED, Shows.UNCLEAR),
        ("cannot sell", STOPPED, Shows.UNCLEAR),
        ("E   assert 503 == 200", STOPPED, Shows.UNCLEAR),
        ("E   assert 500 == 400", REPEATED, Shows.WRONG),
        ("[FAILED] Timed out after 1.001s.", WENT_ON, Shows.UNCLEAR),
        ("[FAILED] Timed out after 10.001s.", WENT_ON, Shows.WRONG),
        (f"[FAILED] Timed out after 10.001s.\nstatus: {ERROR}", WENT_ON, Shows.UNCLEAR),
        ("context deadline exceeded", WENT_ON, Shows.WRONG),
        ('[FAILED] secrets "a" already exists', EXISTS, Shows.UNCLEAR),
        ('[FAILED] secrets "b" not found', EXISTS, Shows.WRONG),
    ],
)
def test_trace_decides_with_the_output(output, reaction, shows):
    assert read(output, reaction).shows is shows


def test_events_of_go_test_are_read_as_their_lines():
    lines = RUNNERS["testify"].format(ERROR).splitlines()
    events = (json.dumps({"Time": "", "Action": "output", "Output": f"{it}\n"}) for it in lines)

    assert read("\n".join(events), STOPPED).lines == read("\n".join(lines), STOPPED).lines


def test_error_that_a_clean_run_prints_too_excuses_nothing():
    clean = "checking that Service Unavailable is retried, 0.12 s"

    assert read(f"{clean[:-3]}5 s\n{WRONG}", STOPPED, clean).lines == [WRONG]


@pytest.mark.parametrize(
    ("output", "count"),
    [
        ("--- FAIL: TestA (0s)\n    --- FAIL: TestA/one (0s)", 1),
        ("=== 1 failed, 3 passed, 1 error in 0.1s ===", 2),
        ("[ERROR] Tests run: 5, Failures: 1, Errors: 2, Skipped: 0", 3),
        ("attempt 2 failed\n12:00:00 attempt 3 failed", 0),
    ],
)
def test_failed_tests_are_counted(output, count):
    assert count_failed(printed_lines(output.splitlines())) == count


@given(st.lists(st.sampled_from("\n".join(RUNNERS.values()).splitlines()) | st.text()))
def test_output_without_the_error_never_counts_as_it(lines):
    reaction = STOPPED._replace(errors=[HTTP_ERROR])

    assert read("\n".join(lines), reaction).shows is not Shows.ERROR


@given(
    st.lists(st.sampled_from([*"\n".join(RUNNERS.values()).splitlines(), *LOGS, ERROR, WRONG])),
    st.sampled_from([STOPPED, WENT_ON, REPEATED]),
)
def test_words_can_only_make_a_decision_unclear(lines, reaction):
    decision = decide(messages_in(printed_lines(lines)), reaction)

    assert read("\n".join(lines), reaction).shows in (decision.shows, Shows.UNCLEAR)
