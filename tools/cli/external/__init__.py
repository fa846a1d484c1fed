"""The command line for an external etcd: `conclave connect`, and `--endpoints`.

options       the options that say how to reach it
access        its description, from the options and etcdctl's variables
target_file   its description, from a target file
connection    starts the supervisor of a connected cluster
single_look   `status`, `health`, `leader` and `diagnose` without a supervisor
machine_plan  shows what a command would do on the machines, and asks
"""
