"""Snapshot files. The command line, the management socket and drills all use these rules.

save      `newest` chooses the member, `files` writes, and `lineage` tells what must be kept
status    `read` checks all pages
restore   `restore` copies and checks the file, and warns. `stores` then replaces the data.
schedule  `scheduled` takes one backup, `retention` tells which ones go, and `record` remembers it
          `rights` tells beforehand whether an etcd user may take them
          `recording` runs the recorder of the `changes` between them
          `recording_end` tells `lineage` where those have led
the end   `shortfall` knows the writes that the backups lack, and `wipe` keeps their only copy
a repair  `before_compaction` keeps the history on this machine
ls        `shelf` reads the files and their `label`s; `catalogue` lists them
a moment  `histories` chooses one exact state, and `state` builds its snapshot
"""
