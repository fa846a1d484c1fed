"""An *external etcd*: a cluster that conclave has not started, and does not own.

`conclave connect` observes one, and may be allowed to maintain it. A drill's target
(`cluster.engine.target`) is an external etcd with the permission for faults.

    cluster.observe ──► route, scraper ──► evidence ──► verdict ──► view ──► the health
    (reads a member)    (poll endpoints)                (pure)       └─► tracker ──► nodes, leader

`monitor` chooses the endpoints to poll. `history` compares the evidence with the cluster's past.
`engine` runs all that in a supervisor, and `look` once.
"""
