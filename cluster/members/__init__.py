"""Starts, stops and maintains the members of a running cluster, and changes its membership.

gate               decides about each start and stop, and then calls the `driver`
rules/             the pure rules of those decisions
driver             what the gate needs of each kind of cluster; see `cluster.drivers`
commands           selects nodes and services, and runs an action on each
process_commands   `start`, `stop`, `kill`, `restart`, `pause` and the like
changes/           `add`, `promote`, `remove` and `replace`
reconfiguration    `up --rolling`, and the record of its intent
rolling, order     act on one node at a time, while the quorum lasts
transfers          `transfer`
defrag, gain       `defrag`, and the space that it frees
maintenance        the rules of these commands where others depend on the cluster
disk_loss          `kill --lose-disk`
parts              the parts of services, as subjects of the same commands
"""
