"""The operations of a connected cluster that act on its members' machines.

operations  builds the other parts
checks      what must hold before anything is changed
starts      the command `start`, and the wait for a started member
members     the steps of `replace`
stores      the steps of `recover` and `snapshot.restore`
plans       the command `plan`, which lists the commands of each
"""
