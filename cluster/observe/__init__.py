"""Reads an etcd member through its client port. Only a login adds an entry to the cluster's log.

    reader, errors              the requests that read one member, and their errors
    login, tls, handshake       the token, the TLS contexts, and the certificates of a port
    observation                 what a member says about itself, as values
    metrics, prometheus, rates  its metrics, and the differences of two readings
    comparison, agreement       read all members, and decide which differ from the majority

The callers decide how often to ask, and what the values mean: the observer of a member that the
supervisor runs, the routes to a connected cluster, a diagnosis, and the survey of a target.
"""
