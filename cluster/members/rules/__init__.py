"""Decides whether a member may start, and whether it may leave. Pure.

    member       the one value that describes a member for these decisions
    inspection   the part of it that only its machine shows
    may_start    refuses a start that would found a cluster, force one, or serve without data
    may_leave    refuses a stop or a removal that the quorum does not survive
    releases     the rules of etcd that depend on its release

`members.gate` asks `may_start` before a start, and `may_leave` before a stop that is no fault.
`repair.plan` asks both before it names a repair. A refusal is the error that the user gets.
"""
