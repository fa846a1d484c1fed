"""A terminal shows each finding within its width, and counts the rest."""

import pytest
from msgspec.structs import replace

from conclave.tools.explore.model.result import Panic
from conclave.tools.explore.objects.expected import Mask
from conclave.tools.explore.report.document import ExcerptLine
from conclave.tools.explore.report.view import brief, text
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import width
from tests.support.search_report import HOSTILE, found, inconclusive

LONG = "/a-long/path 長い " * 100
PANIC = ("panic: no route", "goroutine 1 [running]:", "main.culprit()", "\tmain.go:7 +0x1")
START = '{"level":"info","msg":"starting manager"}'
CERTIFICATES = [
    *(("Secret default/tls", f"data[{each}]") for each in ("ca.crt", "tls.crt", "tls.key")),
    *((f"ValidatingWebhookConfiguration {it}", "clientConfig.caBundle") for it in "abcde"),
]


def lines_of(report, paint=PLAIN):
    lines = [line for each in report.findings for line in brief.finding_lines(each, paint)]
    return lines + brief.summary_lines(report, paint)


def text_of(report):
    return " ".join(" ".join(lines_of(report)).split())


def passed(text="", **fields):
    report = found(text)
    runs = tuple(row for row in report.runs if row.outcome != "failed")
    return replace(report, outcome="passed", findings=(), runs=runs, **fields)


def with_finding(**fields):
    return replace(found(), findings=(replace(found().findings[0], **fields),))


def masks_of(places):
    return tuple(Mask(object=it, field=field, values=("1", "2"), steps=()) for it, field in places)


@pytest.mark.parametrize("columns", [None, 60, 80, 200])
@pytest.mark.parametrize("report", [found(LONG), passed(LONG), inconclusive(LONG)])
def test_only_commands_are_wider_than_the_terminal(report, columns):
    lines = lines_of(report, Paint(on=True, width=columns))

    wide = [line.strip() for line in lines if width(line) > (columns or 100)]
    assert wide == [each.command for each in report.findings]
    assert len(lines) < 30


def test_long_requests_keep_their_result_and_the_effect_of_the_fault():
    row = {"replica": "app", "verb": "patch", "key": "statefulsets/default/db"}
    excerpt = (
        ExcerptLine(role="point", text=f"{LONG} ← applied, then killed", **row),
        ExcerptLine(role="after", text=f"{LONG} → 409 Conflict", **row),
    )

    _, point, effect, after, *_ = lines_of(with_finding(excerpt=excerpt), Paint(False, 80))

    assert (point[-1], effect.strip()) == ("…", "← applied, then killed")
    assert after.endswith("… → 409 Conflict")
    assert max(width(point), width(after)) <= 80


def test_finding_is_first_and_the_rest_is_counted():
    report = found()
    panics = (Panic("bank", "panics", PANIC),)
    runs = replace(report.runs[0].explained("slow"), panics=panics), *report.runs[1:]

    shown = text_of(replace(report, runs=runs, masks=masks_of(CERTIFICATES)))

    assert shown.startswith("FOUND step 2 fails")
    assert "PANIC bank panics in 1 run" in shown
    assert "not shown: 1 more failed run, 8 ignored values, 1 slow run, 1 note; see -v" in shown
    assert shown.endswith("not tested: 1 run not started; 1 run not reached")


def test_search_without_a_finding_shows_its_doubts_and_counts_minor_notes():
    shown = text_of(passed(notes=("add a rule", "it was down"), minor_notes=("it was down",)))

    assert all(each in shown for each in ("FLAKY", "NOT REACHED", "note: add a rule", "1 note;"))
    assert "it was down" not in shown


def test_masks_of_certificates_and_of_one_object_share_a_line():
    others = [("Database a", "status.phase"), *(("Secret b", f"data.{each}") for each in "xyz")]
    report = passed(masks=masks_of([*CERTIFICATES, *others]))

    _, phase, secret, certificates = text_of(report).split("MASK ")

    assert phase == "Database a status.phase is not compared; clean runs had 1, 2 "
    assert secret == "Secret b has 3 fields that are not compared: data.x, data.y, data.z "
    assert certificates.startswith("8 fields with certificates or keys are not compared, in Secret")
    assert sum(line.startswith("MASK") for line in text.summary_lines(report)) == 12


@pytest.mark.parametrize("detail", [(), ("\n".join(["app: exit code 2", START, *PANIC]),)])
def test_log_has_its_stack_once_and_no_start(detail):
    log = START, *PANIC, START

    for report in (
        with_finding(detail=detail, log=log),
        replace(inconclusive(), detail=log, log=log),
    ):
        assert (text_of(report).count("main.culprit"), "starting" in text_of(report)) == (1, False)
        assert "\n".join(text.report_lines(report)).count("main.culprit") == 1


def test_line_break_in_a_value_is_an_escape():
    point = ExcerptLine(role="point", replica="app", verb="put", key="a", text='"b\nc"')

    assert r'"b\nc"' in text_of(with_finding(excerpt=(point,)))


def test_wrapped_text_cannot_control_the_terminal_or_a_ci_job():
    hostile = f"{HOSTILE} {'::error::a ' * 30}"

    lines = [*lines_of(found(hostile)), *lines_of(passed(hostile))]

    assert not [line for line in lines if "\x1b" in line or line.lstrip().startswith("::error")]
