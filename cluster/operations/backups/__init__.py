"""Snapshot files. The command line, the management socket and drills all use these rules.

save      `newest` chooses the member, `files` writes, and `lineage` tells what must be kept
status    `read` checks all pages
restore   `restore` copies and checks the file, and warns. `stores` then replaces the data.
schedule  `scheduled` takes one backup, `retention` tells which ones go, and `record` remembers it
          `rights` tells beforehand whether an etcd user may take them
ls        `catalogue` reads the `label` of each file, and chooses `latest`
"""
