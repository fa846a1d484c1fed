"""An *external etcd*: a cluster that conclave has not started, and does not own.

`conclave connect` observes one, and may be allowed to maintain it. A drill's target
(`cluster.engine.target`) is an external etcd with the permission for faults.

    cluster.observe ──► route, scraper ──► evidence ──► verdict ──► view ──► the health
    (reads a member)    (poll endpoints)                (pure)       └─► tracker ──► nodes, leader

The other modules:

    engine, look           run all that in a supervisor, or once
    description, machine   how to reach the cluster, and the machine of a member
    monitor                chooses the endpoints to poll
    links, latency         silent links and heartbeat latency, from the metrics
    history, history_file  compare the evidence with the cluster's past
    certificates           watches the certificates for their expiry
    rows                   keeps a row for each member in the supervisor's table
"""
