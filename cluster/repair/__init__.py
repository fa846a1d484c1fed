"""Repairs a cluster by the steps that its hints name: look, perform one step, and look again.

survey       takes a look, and returns the next steps (`cluster.repair.plan`)
performer    performs a step with the usual commands, and records it as events
history      saves a snapshot before a compaction
commands     the command `repair`
unattended   the same loop for `--auto-repair`, with the waits and limits of `ledger`

A start waits for no other step. It only respects the `stops` of running commands. A step that was
given up is tried again when its `circumstances` improve.
"""
