"""The output formats that the reports of drills and searches share: HTML, Markdown and JUnit XML.

The content comes from `tools.drill.view` and `tools.explore.report.view`.
"""
