"""Finds out why a cluster is unwell. Pure: measurements go in, and causes come out.

    samples ──► signals ──► rules ──► causes ──► injected ──► advice
    events ──► incident ──► hindsight ──► rules

`cluster.measurement` takes the samples. No rule knows which faults were injected.

    sample, signals                        the measurements, and a few numbers for each member
    rules, finding                         the order of the rules, and the result of one
    down, space, load, disk, cpu, network  one rule for each cause
    undecided, reasons                     the symptoms and health reasons that no rule explains
    gaps                                   what was not seen, and the headline
    injected                               names the injected fault that explains a cause
    advice                                 joins the causes with the steps of `cluster.repair`
    incident, hindsight                    find past incidents, and choose their samples
"""
