"""Searches for bugs in a user's program, with one fault at each of its requests to etcd, or to
the API server of Kubernetes.

    3 clean runs ──► points ──► one run for each fault at each point ──► confirm ──► findings

    scaffold/  writes a first scenario for an operator's project
    suite      performs one search for each of several tests
    search     performs the clean runs, plans the others, and has the report
    jobs/      performs runs side by side, as far as the machine has room
    report/    the findings and notes of a search, and their views
    verdict/   decides which runs are needed, and what their results mean. Pure
    run/       one run: the services, the steps, and the fault. Its `rules/` are pure
    plan/      the points of the clean runs, and the runs that follow from them. Pure
    faults/    one module for each fault: its points, what it does in a run, and its words
    backend/   the server of a run, etcd or Kubernetes, and all I/O with it
    properties/  one module for each property of a controller: its cases, action, check and words
    model/     the scenario, the clock, all time limits, and the result of a run
    objects/   compares the objects of Kubernetes with those of clean runs. Pure
    output/    tells the injected error from a wrong result in a test's output. Pure
    guesses/   reads a meaning from words. It can make a result unclear, but decides none. Pure

Each part imports only those below it. The proxy holds the request at a point
(`cluster.traffic.chain.trap`). Services and steps are those of `tools.scenario`.
"""
