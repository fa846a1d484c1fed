"""Reads a meaning from the words of a log, a name or a status. Pure.

*Evidence* is what conclave has observed: requests, responses, objects, owner references, failed
connections, exit codes, a panic's stack, the injected error's own text, and the user's patterns.
All other words are a *guess*. A guess may order the runs, lengthen a wait, explain a result, and
make a result `unclear`. It never makes a run pass or fail.

The import contract `guesses` in setup.cfg lists the modules that may use one.
"""
