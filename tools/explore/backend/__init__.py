"""Provides the server of a run, and does all of a run's I/O.

backend     what outlives a run. `etcd` and `kube/` implement it, and `choose` picks one
cluster     what one run can do and see: its services, their trace, the trap, and the leases
attempt     runs one step once
processes   the CPU time, the ports and the files of the services
workspace   their temporary directory and variables
files       the places of the user's own files
runners     prepares a search for the runners of tests, so that a suite needs no change
"""
