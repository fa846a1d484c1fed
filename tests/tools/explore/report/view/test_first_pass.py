"""The line that says whether the first pass is complete."""

from msgspec.structs import replace

from conclave.tools.explore.report.view.extent import first_pass_text


def test_complete_first_pass_counts_its_runs_without_a_verdict(scripted):
    scripted.unreached = {"lost at app put b"}
    report = scripted(faults=())
    rows = [it if it.first_pass else replace(it, outcome="left") for it in report.runs]

    text = first_pass_text(replace(report, runs=tuple(rows), pace_ms=60_000))

    others = sum(not row.first_pass for row in rows)
    assert text == (
        "first pass complete (8 runs, 1 of them without a verdict);"
        f" the {others} other runs would take about {others} min"
    )
