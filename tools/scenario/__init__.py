"""Reads and executes scenarios: a cluster, the user's services, and steps.

Drills (`tools.drill`) and searches (`tools.explore`) share one file format. The class `Drill` holds
a file of either kind. No row imports from a row above it:

    run/       starts a cluster and executes steps
    measure/   records of a run: the leaders, pauses and exits of services, and rollbacks
    plan/      the file as a value: parsing, variables, and validation
    secret/    hides secrets in texts
    errors     errors of a drill file or a scenario, and of its steps
"""
