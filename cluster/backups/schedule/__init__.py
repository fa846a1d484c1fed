"""The scheduled backups of a running cluster: when they are taken, and how long they stay.

schedule           decides when a backup is due, and runs it in the worker
scheduled          takes one backup
recording_end      compares it with the end of the previous recording
retention          decides which files may be deleted. Pure
deletion           deletes them, also if some are locked
change_recording   keeps the recorder of changes running; `recording` is its job
verifier           verifies the backups once a day
before_compaction  the snapshots that a repair saves on this machine
"""
