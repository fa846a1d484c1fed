"""The output formats that the reports share: HTML, SVG, Markdown and JUnit XML.

The content comes from `tools.drill.view`, `tools.explore.report.view` and `tools.diagnosis`.

    drawing    the parts of SVG drawings on a time axis: lanes of bars, scales and lines
    junit      writes suites of test cases in JUnit's XML format, which every CI server reads
    markdown   escapes text for GitHub's Markdown, so that keys and logs cannot add markup
    markup     builds HTML in which everything is escaped that is not `Markup` already
    page       the frame of report.html: head, header and navigation
    verdict    the values at the top of a report: its outcome, the reasons, and the main results
    word       shortens and cleans the texts of a report, in all its formats
"""
