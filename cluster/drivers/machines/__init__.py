"""The driver for a connected cluster. It runs the commands of the target file on each machine.

driver, restart, startup   implement `Driver`
provisioner                gives a new member its store, for `replace`
placement                  the steps of `recover` and `snapshot restore`
plans                      lists the commands that these would run
control, scripts           run commands, and move stores if there is `room`
inspector                  inspects a member, in up to three logins:

probe ──► launch ──► setup ──► probe again, for the files that the setup names ──► findings
(shell)   (command)  (flags)                                                       (Inspection)
"""
