"""The management socket, and the handlers of the methods that have no topic folder.

`cluster.methods` declares the methods.

    http                 the routes and the event streams
    boundary             queries, responses and errors; names the cluster in each hint
    actions              the actions that a cluster permits, for user interfaces
    cluster_commands     ping, status, health, leader, resolve, wait, down
    condition            the conditions of `wait`
    diagnosis_commands   diagnose, and the supervisor's own diagnosis
    fault_commands       partition, link, slow, failpoint, heal, faults
    profile              typical networks, for `link`
    service_links        link faults that involve services
    service_commands     adds and removes services
    trace_commands       traces and traps
    program              what the nodes run: conclave's node, a real etcd, or nothing
"""
