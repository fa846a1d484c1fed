"""A *stand-in* is a local program that takes the place of a workload's container.

`__main__` starts the program, and does for it what a kubelet does for a container:

    API server ──egress proxy──► `services` ──► webhook ┐
    API server ◄──────────────── `wiring` ◄──── client  ├ the program, in `namespaces`
    Secrets and ConfigMaps ────► `files` ─────► volumes ┘

`pod` reads the pod, which stays on a fake node. `launch` prepares one start, and `report` says
how it differs from a kubelet's. ADR 41 has the reasons.
"""
