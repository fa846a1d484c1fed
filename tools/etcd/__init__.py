"""`conclave-etcd`: one member as a process, for programs that start `etcd` themselves.

It takes etcd's flags and environment, prints etcd's log lines and ends with etcd's exit codes.

    program                          the start and the end of the member
    settings                         checks the flags (`node.flags`) together and translates them
    bootstrap, identity              find or compute the IDs of the member and its cluster
    data_directory                   the record that a member keeps
    listeners, journal               sockets and log
    __main__                         starts the program `conclave-etcd`
    peer_settings                    checks the flags about peers
    procedures                       etcd's procedures that give a member other data
    start_progress                   extends systemd's start timeout while a member loads, receives
                                     or applies its data
    subcommands                      the words that may follow `conclave-etcd` instead of flags
"""
