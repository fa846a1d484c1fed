"""Runs on Kubernetes.

backend         one control plane for all runs of a job
control_plane   starts it once, and restores it for each run
cluster         what one run can do and see there, besides what it can on etcd
clean_runs      what the clean runs have shown, which all jobs share
writes          tells which client has made a write
user            writes objects through the API server, as a user does
"""
