"""The faults of a search. Each has one module: its points, what it does in a run, and its words.

`fault` is their base class, and `table` their list.
"""
