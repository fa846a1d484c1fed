"""The output formats that the reports share: HTML, SVG, Markdown and JUnit XML.

The content comes from `tools.drill.view`, `tools.explore.report.view` and `tools.diagnosis`.
"""
