"""Replaces the stores of all nodes, by one protocol for all sources.

    the survivor (`survey`, `survivor`) ─┐
    a snapshot, also at the first start ─┼─► prepare ──► commit ──► install ──► start the nodes
    a saved state ───────────────────────┘   build new   one rename  move the old stores away,
                                             stores      (`intent`)  and the new ones in

No store changes before the commit. After it, the supervisor completes the work, also in its next
run, by the steps of `next_step`. `drive` is the side of a command, and
`cluster.management.data.replacement` that of the supervisor. See docs/adr/0046.
"""
