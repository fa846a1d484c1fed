"""Reads and restores keys as they were, with ordinary transactions, and compacts their history.

commands    the handlers of `kv.get`, `kv.restore`, `kv.revision` and `compact`
jobs        the functions that a worker or the caller runs
request     the keys and their source, and the command line that says the same
sources     the keys at a revision of the cluster, or in a snapshot
backup_choice   the scheduled backups as a source, also behind a compaction
plan        the writes that would make the keys equal to the source
writer      sends the writes, each guarded by the key's revision at the plan
objects/    what it knows about Kubernetes: refusals, and the restore of a namespace
restore     these steps in their order, and their report
job         connects to the members, and finds the source of a restore
reading     `kv get --at` and `--from`, which read the same sources
compaction  discards the history before a revision
spool       keeps the plan on disk if it is large
"""
