"""The injected faults of a cluster, and the shared document that publishes them to the nodes.

fault    the kinds of faults, and their descriptions
active   the list of active faults, their expiry and their events
"""
