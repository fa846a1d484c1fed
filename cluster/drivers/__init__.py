"""One driver for each kind of cluster. It starts, stops and inspects members.

    local/       conclave's nodes and the etcds that the supervisor runs
    machines/    the members of a connected cluster, by the commands of its target file
    target       the members of a drill's target, by the same commands
    last_seen    where each store was when its member last served
    wiring       chooses the driver of a cluster

The commands cannot import this package. They start and stop a member only through the gate
(`cluster.members.gate`). Only `up`, `down` and a local restore act on all nodes without it.
"""
