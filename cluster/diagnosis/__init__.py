"""Finds out why a cluster is unwell. Pure: measurements go in, and causes come out.

    samples ──► signals ──► rules: down, space, load, disk, cpu, network, undecided,
                                   reasons ──► causes ──► advice, which adds the `steps`
    events ──► incident ──► hindsight, which gives the rules the samples of each incident

`cluster.measurement` takes the samples. No rule knows which faults were injected.
"""
