"""The driver for a connected cluster. It runs the commands of the target file on each machine.

driver, restart, startup    implement `Driver`
steps, placement, plans     the steps of `replace`, `recover` and `snapshot restore`
control, archive, scripts   run commands, and move stores if there is `room`
inspector                   inspects a member, in up to three logins:

probe ──► launch ──► setup ──► probe again, for the files that the setup names ──► findings
(shell)   (command)  (flags)                                                       (Inspection)
"""
