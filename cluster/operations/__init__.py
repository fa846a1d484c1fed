"""The operations of several steps. Each records its intent, and the supervisor completes it.

`turns` runs them one at a time. `change` and `next_step` are the intent and the steps of `add`,
`remove` and `replace`. See docs/adr/0047.

`conclave recover` and `conclave snapshot restore` replace the stores of all nodes:

    survey ──► survivor ──► prepare ──► commit ──► install ──► start the nodes
    read each   choose one   build new   one rename  set the old stores aside,
    store       (pure)       stores      (`intent`)  and move the new ones in

No store changes before the commit. After it, the supervisor completes the work, also in its next
run, by the steps of `next_store_step`. `drive` is the side of the command, and
`cluster.management.recovery_commands` that of the supervisor. See docs/adr/0046.
"""
