"""The entry to the operations on data, in the process of a command, a Python program or a drill.

rights      tries the destination of scheduled backups before a start
operations  `Operations`: reads backups and files with the caller's rights, then calls the socket
stopped     recovers or restores a cluster that has no supervisor
inspection  reads the records and files of operations for a command's message
old_forms   converts the old forms of a cluster's directory
"""
