"""Changes the membership, also across an interruption or a restart of the supervisor.

commands     select the nodes, and check a change
change       its intent, which is recorded before the first step
controller   takes the steps of recorded changes, and sends their requests
next_step    chooses each step. Pure
steps        the steps that start or stop a process, and the `Provisioner` of each driver
"""
