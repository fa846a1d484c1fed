"""The stages that a call passes in the proxy.

    service ──► record ──► permit ──► trap ──► inject ──► redirect ──► member

`record` comes first, so a trace shows what the service has sent and got. A call gets only the
stages that concern it: see `chain.stages`.
"""
