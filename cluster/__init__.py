"""The supervisor and its clients.

`launch` and `ClusterClient` serve the command line and the Python API (`tools.api`). They speak to
the supervisor over the management socket and import nothing heavy.
"""
