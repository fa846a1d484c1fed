"""Engines: the programs that nodes can run, conclave's own or a real etcd.

own                                 the interface `Engine`, and the engine for conclave's own nodes
registry                            the port, the status page and the directory of each node
etcd                                the engine that runs real etcds
binary, command, child_main         find an etcd, build its command line, and start it
etcd_log, etcd_crash, etcd_version  read its WAL, the cause of its crash, and its version
observer, figures                   poll a real etcd, so that it reports like an own node
comparer                            decides when the members of a real etcd are compared
snapshot_input                      reads and checks the snapshot that a user names
external/                           an etcd that conclave has not started
target                              the engine for a drill on an external etcd
target_access, member_network       its login and drill lock, and the cuts of its network
guard, effect                       refuse an unsafe fault, and detect one without effect
"""
