"""Reads an etcd member through its client port. Only a login adds an entry to the cluster's log.

    reader ──► observation, metrics ──► rates
      │        (values)                 (differences of two readings)
      └─► login, tls, pages

The callers decide how often to ask, and what the values mean: the observer of a member that the
supervisor runs, the routes to a connected cluster, a diagnosis, and the survey of a target.
"""
