"""Everything that users run or import: command line, Python API, drills, searches, benchmarks.

`cluster` and `node` import nothing from here.
"""
