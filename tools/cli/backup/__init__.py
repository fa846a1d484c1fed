"""The parts of the commands that read backups: `snapshot`, `recover`, `kv restore` and `kv get`.

restore     `snapshot restore`
keys        `kv restore`
past        `kv get --at` and `--from`
source      the options that choose a snapshot or a state
access      the connection options, for a job that runs in this process
resumption  completes the unfinished operation of a connected cluster
output      prints plans, progress and results
"""
