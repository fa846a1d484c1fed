"""Changes the membership, also across an interruption or a restart of the supervisor.

commands     select the nodes, and check a change
change       its intent, which is recorded before the first step
controller   takes the steps of recorded changes, with the gate and the driver's `Provisioner`
next_step    chooses each step. Pure
"""
