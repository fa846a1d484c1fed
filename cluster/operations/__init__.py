"""The operations of several steps. Each is a plan and its application.

    params ─► entry ─► management socket ─► turns ─► worker ─► jobs
              for the command line,         one at a  a child    the work itself
              Python and drills             time      process

    members/   `add`, `remove` and `replace`
    stores/    the protocol that replaces the stores of all nodes
    backups/   snapshot files: the choice of the node, the save, and the plan of a restore
    changes/   the changes between two scheduled backups: their recording and their replay
    destination/   a directory or S3, and encryption
    verification/  the proof that the backups can be restored
    times/     the revision that a cluster had at a time
    keys/      `kv restore`

A change of members or stores records its intent, and the supervisor completes it (docs/adr/0047).
"""
