"""Takes the measurements for `cluster.diagnosis`. Nothing here writes to a cluster."""
