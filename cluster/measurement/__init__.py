"""Takes the measurements for `cluster.diagnosis`. Nothing here writes to a cluster.

`live` observes the members for some seconds. `records` has what the supervisor sees all the time.
"""
