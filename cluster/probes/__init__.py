"""Probes: repeated checks of a service, which measure its outages.

check                 one check, by an HTTP request, a connection or a command
prober, outages       repeat the checks of a service, and compute its outages
leads, fresh, writes  the checks of these names: leadership, stale reads, lost writes
replicas              the interface to the replicas that are checked
tasks                 runs checks at irregular intervals
own_pause             finds the times in which the supervisor itself did not run
"""
