"""Starts, stops and maintains the members of a running cluster, and changes its membership.

gate         decides about each start and stop, and is the only caller of the `driver`
commands     select the nodes, check a change and record its intent
controller   takes the steps of recorded changes, also after a restart
steps        the steps that act on a node
maintenance  the rules of `defrag`, `transfers` and restarts where others depend on the cluster
upgrade      checks the release with which a member would start
requests     sends a request to the voters
"""
