"""Reads etcd's configuration as etcd does: its flags, its variables and its `--config-file`. Pure.

`conclave-etcd` reads its own with this code, and the supervisor that of a member on a machine.

    config_file    translates etcd's configuration file to flags
    errors         errors that keep `conclave-etcd` from starting
    flag           parses the command line and the environment of a member as etcd does
    flag_table     all flags of etcd since 3.4: type, default, and how `conclave-etcd` treats them
    former_names   former names of etcd's flags
    of_etcd        reads the configuration of a real etcd, of any release
    restrictions   the flags that restrict access, and the checks that none of them is lost
    url            parses URLs as etcd does
    values         the rules that etcd applies to its settings after it has parsed them
"""
