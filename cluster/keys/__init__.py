"""`conclave kv restore`: writes keys again as they were, with ordinary transactions.

request     the keys and their source, and the command line that says the same
ranges      reads a range of keys, and pairs the keys of two ranges; the mirror uses it too
sources     the keys at a revision of the cluster, or in a snapshot
backup_choice   the scheduled backups as a source, also behind a compaction
plan        the writes that would make the keys equal to the source
writer      sends the writes, each guarded by the key's revision at the plan
objects/    what it knows about Kubernetes: refusals, and the restore of a namespace
restore     these steps in their order, and their report
job         a restore for the management socket
reading     `kv get --at` and `--from`, which read the same sources
spool       keeps the plan on disk if it is large
"""
