"""The settings of a cluster, and what follows from them: paths, addresses, certificates."""
