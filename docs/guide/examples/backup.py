#!/usr/bin/env python3
"""Takes a backup, checks it, and restores it. Usage: backup.py FILE"""

import sys

from conclave import Cluster

cluster, file = Cluster(), sys.argv[1]
saved = cluster.save_snapshot(file)
assert cluster.snapshot_status(file)["sha256"] == saved["sha256"]
if warnings := cluster.restore_snapshot(file, dry_run=True)["warnings"]:
    sys.exit("\n".join(warnings))
restored = cluster.restore_snapshot(file)
sys.stdout.write(f"restored revision {restored['revision']} as {restored['bumped_to']}\n")
