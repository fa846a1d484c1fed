"""Options of `conclave up`. Drill files name the same options for a cluster of their own.

config                    all options, and the `ClusterConfig` that they describe
limits, tls               those that etcd has as flags
backups, metrics, repair  those that `conclave connect` has too
"""
