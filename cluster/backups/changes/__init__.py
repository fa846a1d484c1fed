"""Records the changes between two scheduled backups, and replays them (docs/adr/0057).

    watch ─► feed ──┐                                      snapshot ─┐
                    ├─► recorder ─► batches ─► writer ─► files ─► replay ─► a newer snapshot
    polls ─► extras ┘

A *recording* is an unbroken series of such files. A gap ends it, and the next one needs a snapshot.

recorder   joins the watch (`feed`) with the polls of leases and users (`extras`)
writer     writes its batches as files
replay     applies them to a snapshot
layout     the content and the names of the files
bookmark   how far the recording is, so that another process can continue it
timing     when each revision was the cluster's; `nudge` has the supervisor's requests
"""
