"""Tells which revision a cluster had at a time. etcd does not record that, so conclave does.

    members' reports ─► witness ─► record ─► DATA/revisions.bin ─► the recorded changes
                                     └───────► lookup ◄──────────────────┘

clock        a clock that never steps, and its relation to the wall clock
entry        one fact about one revision
witness      what the reports of the members prove
record       the supervisor's entries; `record_file` keeps them
recorder     keeps that record in the supervisor
lookup       the one revision that some entries prove for a time, or why they prove none
"""
