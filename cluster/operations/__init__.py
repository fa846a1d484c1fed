"""Replaces the stores of all nodes, for `conclave recover` and `conclave snapshot restore`.

    survey ──► survivor ──► prepare ──► commit ──► install ──► start the nodes
    read each   choose one   build new   one rename  set the old stores aside,
    store       (pure)       stores      (`intent`)  and move the new ones in

No store changes before the commit. After it, the supervisor completes the work, also in its next
run. `drive` is the side of the command, `cluster.management.recovery_commands` that of the
supervisor. See docs/adr/0046.
"""
