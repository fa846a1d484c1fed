"""Searches for bugs in a user's program, with one fault at each of its requests to etcd, or to
the API server of Kubernetes.

    3 clean runs ──► points ──► one run for each fault at each point ──► confirm ──► findings

    search     performs the clean runs, plans the others, and has the report
    plan/      the scenario, its points, and the runs that follow from them. Pure
    faults/    one module for each fault: where it applies, what it does, and its words
    start      tells when a program has started, and `doubt` when that is uncertain. Pure
    baseline   repeats the first clean run until its steps wait for the start. Pure
    confirm    turns the results of runs into verdicts, with `idle` and `reference`. Pure
    schedule   decides which run comes next: the survey, or a confirmation. Pure
    jobs/      performs runs side by side, as far as the machine has room
    run/       one run: the services, the steps, and at most one fault. Its input is a `spec`, and
               its output a `result`
    backend/   provides the server of a run: etcd, or Kubernetes. `server` has their properties
    objects/   compares the objects of Kubernetes with those of clean runs. Pure
    waits      all time limits, with their reasons
    finding    explains a confirmed failure by the requests around its fault, and the `unsent` ones
    accept     matches failures with the findings that the scenario accepts. Pure
    resume/    takes over the results of earlier searches
    tally      keeps the rows and the findings of the report, from which the `outcome` follows
    notes      what a search has not tested, and what else its user should know
    report     the result of a search, which `view/` shows as text, HTML, JUnit XML and for GitHub

The proxy holds the request at a point (`cluster.traffic.chain.trap`). Services and steps are those
of `tools.drill`.
"""
