"""The operations of several steps, for the command line, the management socket and Python.

    members/   `add`, `remove` and `replace`
    stores/    the protocol that replaces the stores of all nodes
    backups/   snapshot files: the choice of the node, the save, and the checks before a restore
    keys/      `kv restore`, and the record of revisions by time

A change of members or stores records its intent, and the supervisor completes it (docs/adr/0047).
`turns` runs operations one at a time, and `worker` runs their long parts in a child process.
"""
