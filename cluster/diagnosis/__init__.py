"""Finds out why a cluster is unwell. Pure: measurements go in, and causes come out.

    samples ──► signals ──► down, space, load, disk, cpu, network, undecided ──► causes

`cluster.measurement` takes the samples. No rule knows which faults were injected.
"""
