"""Checks whether clients saw only what etcd's promises allow, from a recorded history.

The simulator or the probe of a drill records a `History`. `check_history` returns one `Verdict` for
each check. This package implements etcd's documented behaviour independently of conclave, so that
both cannot share a bug.

    history, lines                  the record of a run, and its format as JSON lines
    convert                         between etcd's messages and records; used only for recording
    model, keyspace                 a model of etcd that computes the right answers
    evidence, sighting, timeline    reconstruct the order of all writes
    revision, linearizability       two independent checks of all answers
    watch, lease, agreement         checks of events, leases, and equal states of members
    suite                           runs all checks
    __main__                        checks a recorded history from the command line
    errors                          errors of invalid history files
    lease_life                      computes how long each lease certainly lives
    register                        models one key as a register, for the linearizability check
    text                            describes operations and values in findings
    verdict                         the result of a check, with the violations that it found
    watch_span                      assembles the watches of a history from the records of their
                                    streams
"""

from __future__ import annotations

from conclave.tools.check.errors import HistoryInvalid
from conclave.tools.check.history import History, Operation, Record
from conclave.tools.check.lines import (
    HistoryWriter,
    collect,
    load_history,
    read_history,
    write_history,
)
from conclave.tools.check.suite import Bounds, check_history, result_of
from conclave.tools.check.verdict import Finding, Result, Verdict, describe_verdict

__all__ = [
    "Bounds",
    "Finding",
    "History",
    "HistoryInvalid",
    "HistoryWriter",
    "Operation",
    "Record",
    "Result",
    "Verdict",
    "check_history",
    "collect",
    "describe_verdict",
    "load_history",
    "read_history",
    "result_of",
    "write_history",
]
