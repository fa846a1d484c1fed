"""Reads a meaning from the words of a log, a name or a status. Pure.

*Evidence* is what conclave has observed: requests, responses, objects, owner references, failed
connections, exit codes, a panic's stack, the injected error's own text, and the user's patterns.
All other words are a *guess*. A guess may order the runs, lengthen a wait, explain a result, and
make a result `unclear`. It never makes a run pass or fail.

The import contract `guesses` in setup.cfg lists the modules that may use one.

    conditions    guesses what a false condition means, from its type and its reason
    errors        guesses what an error in a controller's log means
    failures      guesses from the words of a test's messages what kind of failure they report
    field_names   guesses from the name of a custom resource's field which values suit it
    names         guesses the purpose of a field, a label or a kind from its name
    readiness     guesses which fields of a status say whether an object is ready
    status        guesses what the phase or a condition of a custom resource means
"""
