"""Replaces the stores of all nodes, by one protocol for all sources (docs/adr/0046).

    the survivor (`recover`) ────────────┐
    a snapshot, also at the first start ─┼─► prepare ──► commit ──► install ──► start the nodes
    a saved state ───────────────────────┘   build new   one rename  move the old stores away,
                                             stores      (`intent`)  and the new ones in

No store changes before the commit. After it, the supervisor completes the work, also in its next
run. `cluster.entry.stopped` commits the stores while there is no supervisor.

commands      the handlers of `recover`, `snapshot.restore` and `install`
seeding       the first stores, for `up --from-snapshot`
saved_states  the handlers of `save` and `restore`
jobs          the functions that a worker runs; the supervisor loads no database for them
restore       checks a snapshot, and warns of the consequences of its restore
prepare       builds the new stores
intent        commits them, and moves them into their places
replacement   chooses and takes the steps after the commit
placement     those steps for local nodes, and their interface for connected clusters
alarms        lists and disarms alarms; `alarm_commands` has the handlers
contents/     what the stores contain
formats/      the stores of each engine

The path of `conclave snapshot restore s3://... --yes` on a running local cluster follows. The files
are relative to `cluster/`. The command calls the management socket three times: for the status, a
flush and the restore. Each call passes 4, management/http.py and daemon/api.py, and the last two
also methods/dispatcher.py. See "The life of a command" in ARCHITECTURE.md.

The caller builds the state as a file, because only it may have the credentials and the key:

 1. ../tools/cli/commands/snapshot.py   the options
 2. ../tools/cli/backup/restore.py      neither plans nor asks in this case; prints the result
 3. entry/operations.py                 `restore_snapshot` orders 4 to 13, then sends the restore
 4. client/client.py                    gets the status, and sends `snapshot.flush`
 5. backups/schedule/schedule.py        the first flush, in the supervisor
 6. backups/state.py                    `build`; first asks 7 and 8 whether the URL is one file
 7. backups/destination/interface.py    chooses S3
 8. backups/destination/s3.py           lists and downloads
 9. backups/archive.py                  reads the labels, the snapshot and the changes
10. backups/histories/reader.py         calls 11 to 13, and chooses again if a file is damaged
11. backups/histories/survey.py         groups the files into histories
12. backups/histories/choice.py         chooses the exact state, or refuses
13. backups/changes/replay.py           applies the recorded changes to the snapshot

The supervisor receives `RestoreSnapshot` with the path of that file:

14. stores/commands.py                  the handler: after 16, flush, build, commit, complete
15. stores/replacement.py               `alone` now; `commit` and `complete` after 23
16. operations/turns.py                 waits for earlier operations
17. operations/worker.py                runs `build_restore` in a child

That child builds the new stores:

18. stores/jobs.py                      loads the job
19. stores/contents/site.py             reads the settings, and chooses the engine's format
20. stores/restore.py                   checks the file and the consequences
21. stores/contents/survey.py           reads the state of the old stores
22. stores/prepare.py                   chooses the revision; after 23, has 24 write the intent
23. stores/formats/own.py, or etcd.py   writes the new stores, with their IDs

The supervisor commits them, and takes the steps of 15:

24. stores/intent.py                    the renames: the commit, and later the move of each store
25. stores/placement.py                 stops the nodes, has 24 move the stores, starts the nodes
                                        (its steps before the commit do nothing for local nodes)

From `Supervisor.start` on, it is the start of any node. The list leaves out what a name explains
at its call, such as resources/scratch.py (temporary directories), engine/snapshot_input.py (opens
and checks the file) and stores/contents/rescue.py (copies a store that was deleted while in use).

These calls go back to an earlier directory:

- 14 calls 5 for the second flush. The first puts the latest writes into the backups before they
  are read. The second saves the writes since then, because the restore ends their history.
- 16 calls `_restore_in_turn` of 14. The queue is generic, and runs the work that it was given.
- 17 starts 18. The worker is generic too, and a corrupt file must not crash the supervisor.
- 17 and the health read through the hooks of `daemon`: the job's rights, and what is unfinished.
"""
