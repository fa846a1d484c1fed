"""The user's text stays text in annotations and in the job summary."""

from conclave.tools.explore.model.result import Symptom
from conclave.tools.explore.report.view.github import annotation_lines, job_summary
from tests.tools.explore.recorded import LOST_A


def test_output_cannot_add_a_command_or_markup(scripted):
    scripted.symptoms[LOST_A] = Symptom("fails", "<b>, 5%::", ("%0A\n::error::x\n```",))
    report = scripted(faults=())

    (line,) = annotation_lines(report, "a,b.yaml")

    assert line.startswith("::error file=a%2Cb.yaml,title=<b>%2C 5%25%3A%3A if")
    assert "%250A%0A" in line
    assert "\n" not in line
    assert "### \\<b\\>" in job_summary(report)
    assert "\n````\n" in job_summary(report)


def test_summary_counts_a_run_of_another_build_once(scripted):
    earlier = scripted()
    scripted.program = "second"

    summary = job_summary(scripted(resume=[earlier]).without_outdated())

    assert "; 2 with only another build's result;" in summary
    assert "2 results were not counted, because the program has changed since " in summary
    assert "taken over" not in summary
    assert "not started" not in summary


def test_summary_has_the_counts_once(scripted):
    assert job_summary(scripted()).count("2 runs: 0 failed, 2 passed") == 1
