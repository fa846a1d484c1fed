"""The command line for an external etcd: `conclave connect`, and a single look at `--endpoints`."""
