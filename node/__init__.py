"""node: one member, from its client port down to its disk.

__main__, member             the event loop, its components, and their construction
api                          the client port: gRPC, JSON gateway, health, metrics
requests                     pending client requests
watch, lease, auth           events for watchers; lease expiry; passwords and tokens
storage                      the log, Raft snapshots, snapshot files and the quota
corruption                   compares the members' states
machine                      the etcd state machine: keys, leases, users, alarms, compaction
raft                         elections, replication, read index and membership changes
peers                        messages to other members
metrics                      counters, and the status page that the supervisor reads
faults                       injected faults inside a node
access                       the clients that a port admits
client                       etcd clients for `cluster` and `tools`
config, flags, options       a member's configuration
proto, release               etcd's messages; the etcd release that is served
kernel, log_file, unsynced   system calls; the log file; the option that skips syncs
errors                       errors, and the checks of invariants
"""
