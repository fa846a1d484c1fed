"""Snapshot files and scheduled backups: saves, lists and verifies them, and builds a past state.

commands       the handlers of `snapshot.save`, `status`, `list` and `verify`
jobs           the functions that a worker or the caller runs
archive        reads the backups in one destination; `label` describes each snapshot
catalogue      lists them, and names the newest in hints
state          builds the snapshot of one moment
lineage        tells whether a new snapshot supersedes an old one
rights         tries those that a schedule needs in its destination
record         what a cluster remembers about its backups
shortfall      the writes that the backups lack; `wipe` keeps their only copy
snapshots/     saves one snapshot file
schedule/      takes the scheduled backups, deletes the old ones, and handles `snapshot.flush`
changes/       records the changes between two backups, and replays them
histories/     chooses the one exact state that a request means
destination/   a directory or S3, and encryption
verification/  proves that the backups can be restored
"""
