"""A member's log, snapshots, backups and disk space.

auto_compaction   automatic compaction, by time or by number of revisions
                  (--auto-compaction-mode and -retention)
backup            converts the applied state into a snapshot file that etcd's own tools can
                  restore
cross_check       checks that the current keys of a state agree with its history
defragmentation   rewrites the database to reclaim the space of deleted records
disk              this member's disk as Raft and the loop use it
first_copy        decides whether a new member may start with a copy of another member's state
log_retention     decides how much of the log a member keeps after applying it
purge             makes LevelDB drop a mass of deleted records soon
quota             the limit on the size of this member's state (--quota-backend-bytes)
restore           starts a cluster from an etcd snapshot file
salvage           reads a member's database without its cluster, and applies the rest of its log
size              the size of a member's database
snapshot_copy     copies a snapshot out of a stream, an archive or other layers
snapshot_formats  tells what a file is, and why it is not a snapshot
snapshot_file     reads, checks and rewrites etcd snapshot files
snapshots         sends the whole applied state to followers that are too far behind
spool             a temporary file on the data disk
"""
