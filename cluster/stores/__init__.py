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
replacement   takes the steps after the commit, which `next_step` chooses
placement     the steps that each driver implements
alarms        lists and disarms alarms; `alarm_commands` has the handlers
contents/     what the stores contain
formats/      the stores of each engine

The path of `conclave snapshot restore s3://...` on a running cluster, relative to `cluster/`:

 1. ../tools/cli/commands/snapshot.py   the options
 2. ../tools/cli/backup/restore.py      gets the plan, asks, and has it applied
 3. entry/operations.py                 has the state built, and copies it for the supervisor
 4. backups/state.py                    builds the state
 5. backups/archive.py                  lists and reads the backups
 6. backups/destination/interface.py    chooses S3
 7. backups/destination/s3.py           downloads
 8. backups/histories/reader.py         chooses again if a file is damaged
 9. backups/histories/survey.py         groups the files into histories
10. backups/histories/choice.py         chooses the exact state, or refuses
11. backups/changes/replay.py           applies the recorded changes to the snapshot
12. client/client.py                    sends `RestoreSnapshot` with the path of the copy
13. management/http.py                  receives it
14. methods/dispatcher.py               checks it
15. stores/commands.py                  the handler: build, commit, complete
16. operations/worker.py                runs the job in a child
17. stores/jobs.py                      loads the job
18. stores/restore.py                   checks the copy and the consequences
19. stores/contents/survey.py           reads the state of the old stores
20. stores/prepare.py                   chooses the revision and the IDs
21. stores/formats/own.py, or etcd.py   writes the new stores
22. stores/replacement.py               commits, and takes the steps
23. stores/intent.py                    the renames
24. stores/next_step.py                 chooses each step
25. drivers/local/placement.py          stops the nodes, has the stores moved, and starts the nodes
"""
