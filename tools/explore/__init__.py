"""Searches for bugs in a user's program, with one fault at each of its requests to etcd, or to
the API server of Kubernetes.

    3 clean runs ──► points ──► one run for each fault at each point ──► confirm ──► findings

    plan/      the scenario, its points, and the runs that follow from them. Pure
    objects/   compares the objects of Kubernetes with those of clean runs. Pure
    run/       one run: a new cluster or a restored control plane, the services, the steps, and
               at most one fault
    result     what one run has shown
    search     all runs of a search, and the confirmation of failures
    notes      what a search has not tested, and what else its user should know
    finding    explains a confirmed failure by the requests around its fault
    report     the result of a search
    view/      the report as text, HTML and JUnit XML

The proxy holds the request at a point (`cluster.traffic.chain.trap`). Services and steps are those
of `tools.drill`.
"""
