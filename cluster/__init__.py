"""The supervisor and its clients.

`launch` and `ClusterClient` serve the command line and the Python API (`tools.api`). They speak to
the supervisor over the management socket and import nothing heavy.

A folder imports only those below it. `setup.cfg` has the exact layers and their exceptions.

    __main__      the fork server, which forks one supervisor for each cluster
    daemon        the supervisor's process: builds the parts, and runs them
    dashboard     the web page and its server
    drivers       start and stop members: local processes, or services on other machines
    repair        observes, decides, and applies the next step of a repair
    summary       the health, the backups and the repairs in sentences
    management    the management socket, and the methods for faults, services and the cluster
    entry         runs an operation on a running or a stopped cluster
    stores        recovers and restores whole stores
    keys          restores keys and namespaces
    backups       snapshots, their schedule, the recorded changes and their destinations
    members       starts, stops, adds, removes and replaces members
    operations    what long operations share: turns, the worker, the caller
    times         finds the revision of a point in time
    measurement   measures the members for a diagnosis
    engine        the differences between conclave's nodes, a real etcd and an external etcd
    observe       reads the state of members
    services      runs the user's programs beside the nodes
    traffic       relays and the proxy, which apply link faults and record traces
    supervisor    the table of nodes, readiness, health and status
    client        launches a supervisor, and calls its methods
    faults        the active faults
    probes        checks whether a service is available
    process       the zygote, and the life of one child process
    resources     ports, shared memory and files that the supervisor holds for the nodes
    settings      the configuration, its paths and its certificates
    directories   finds the clusters of this account
    diagnosis     the rules that find the causes of a problem
    host          files, locks, events and deadlines on this machine
    methods       declares each method of the management socket
    kubernetes    reads Kubernetes' objects
    model         documents, errors, hints and selectors; pure
"""
