"""Searches for bugs in a user's program, with one fault at each of its requests to etcd.

    3 clean runs ──► points ──► one run for each fault at each point ──► confirm ──► findings

    plan/      the scenario, its points, and the runs that follow from them. Pure
    run/       one run: a new cluster, the services, the steps, and at most one fault
    result     what one run has shown
    search     all runs of a search, and the confirmation of failures
    finding    explains a confirmed failure by the requests around its fault
    report     the result of a search
    view/      the report as text, HTML and JUnit XML

The proxy holds the request at a point (`cluster.traffic.chain.trap`). Services and steps are those
of `tools.drill`.
"""
