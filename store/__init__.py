"""store: an ordered map of bytes on one disk, with a log, a state and crash safety. It knows
neither Raft nor etcd.

Each member has one LevelDB database for its log and its state. One writer thread makes batches
durable in groups. The loop reads state through a `StateView`, which also shows what is not durable
yet. Start reading at `store.log` (the content of a batch), then `store.writer` (its way to disk)
and `store.boot` (checks after a restart).

    log, record, overlay            the content of a batch, its encoding, and the view of the state
    writer, commit                  write batches in groups
    boot, directory, medium, mark   open a data directory, and check it
    engine, leveldb                 the interface of an ordered map, and its implementation
    background, scan, tables        LevelDB's compactions, iterators and tables
    log_format, manifest            LevelDB's file formats
    installer                       replaces the state by a snapshot
    copy, live_copy, donor          copy the database of a member
    sweep, garbage, rewrite         reclaim disk space
    space, room                     the disk space that maintenance may use
    repair                          makes a copy of a damaged database readable
    fault, power                    injected disk faults and power cuts
    fatal, bus_error                end a process that cannot trust its disk
    bolt                            the format of etcd's database and snapshots
    config, errors                  settings and errors
"""
