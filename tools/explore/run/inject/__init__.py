"""Injects the one fault of a run.

`injector` serves all faults that begin and end at their point. The other modules extend it for the
faults that involve later steps or another client, and `choose` selects one.
"""
