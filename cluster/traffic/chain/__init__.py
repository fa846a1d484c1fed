"""The stages that a call passes in the proxy.

    service ──► record ──► permit ──► trap ──► inject ──► redirect ──► member

`record` comes first, so a trace shows what the service has sent and got. A call gets only the
stages that concern it: see `chain.stages`.

    stages                     chooses the stages of a call
    record, kube_record        write the trace; `traces` collects their records
    describe, kube_describe    put requests and responses into words
    leases, kube_changes       explain a deletion by its lease, and the changes of a write
    permit                     refuses what a target's permission does not allow
    trap, trap_count           hold one call at a point of a search
    etcd_trap, etcd_errors     the effects of a trap on etcd's API
    kube_trap, kube_stale      those on Kubernetes' API; `expiry` has the expired versions
    inject, redirect           fail writes, and put the proxy's URLs into the list of members
"""
