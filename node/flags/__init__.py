"""Reads etcd's configuration as etcd does: its flags, its variables and its `--config-file`. Pure.

`conclave-etcd` reads its own with this code, and the supervisor that of a member on a machine.
"""
