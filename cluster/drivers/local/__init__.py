"""The driver for the members that the supervisor runs.

driver        starts, stops and inspects a node for the gate
provisioner   gives a new node its port and its directory, and releases those of a removed one
"""
