"""Replaces the stores of all nodes, by one protocol for all sources.

    the survivor (`survey`, `survivor`) ─┐
    a snapshot, also at the first start ─┼─► prepare ──► commit ──► install ──► start the nodes
    a saved state ───────────────────────┘   build new   one rename  move the old stores away,
                                             stores      (`intent`)  and the new ones in

No store changes before the commit. After it, the supervisor completes the work, also in its next
run, by the steps of `next_step`. `cluster.stores.replacement` is the supervisor's
side, and `operations.stopped` takes its place while there is none. See docs/adr/0046.
"""
