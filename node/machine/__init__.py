"""The etcd state machine: keys with their history, transactions, leases, users, alarms and members.

It is a deterministic function of the log: the same entries give the same records, answers and
events on every member. It has no clock, no randomness, no disk access and no knowledge of Raft.

    machine                            applies log entries and answers reads; read it first
    envelope, answer, errors           a request in a log entry, its results, and its refusals
    validate, cost                     check a request before it enters the log
    kv, txn, change                    writes and transactions
    simple_write, run, bulk, wire      fast paths for writes
    range, paging, sorting, interval   reads of ranges
    record, view, keyspace, history    the stored records, and their versions
    key_count, key_filter              caches that save scans
    compaction                         removes old versions
    lease, alarm, roster, downgrade    leases, alarms, the member list, the downgrade target
    auth, auth_change                  users and roles
    access, permission                 the permissions that a request needs, and that a user has
    digest, state_hash                 checksums of the keys, and of all records
    export, restore, versions          convert to and from etcd's database
    steps, moment                      long work in short steps, on one consistent state
    decoding, body, long_effects       very large requests, responses and changes
"""
