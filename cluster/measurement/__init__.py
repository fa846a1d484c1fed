"""Takes the measurements for `cluster.diagnosis`. Nothing here writes to a cluster.

live, access               observe a cluster for some seconds, and how to reach it
members, observed, probes  the members' states, metrics and response times
machine, callers           what the kernel knows, and which clients cause the work
keyspace                   measures the keys and their history, within a budget
strata, history, prefixes  plan its reads, and estimate sizes from their results
records/                   what the supervisor sees all the time, and its incidents
"""
