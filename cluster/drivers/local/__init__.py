"""The driver for the members that the supervisor runs.

driver        inspects a node for the gate
provisioner   gives a new node its port and its directory, for `add` and `replace`
retirement    releases those of a removed node
"""
