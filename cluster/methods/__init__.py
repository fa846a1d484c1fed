"""Declares each method of the management socket once: name, parameters, result and permission.

    method       the form of a declaration
    cluster, data, nodes, members, faults, services     the declarations
    table        all of them by name
    dispatcher   checks a call, and runs its handler

`make reference` writes the client's methods (`client/methods.py`) and the reference from the
declarations. The steps of drills (`tools.scenario.plan.step`) derive from them.
"""
