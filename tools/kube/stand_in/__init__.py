"""A *stand-in* is a local program that takes the place of a container.

`stand_in` does for the program what a kubelet does for a container:

    API server ──egress proxy──► `services` ─────► webhook ┐
    API server, other pods ◄───► `pod_network` ◄─► sockets ├ the program, in `namespaces`
    Secrets and ConfigMaps ────► `files` ────────► volumes ┘

The supervisor starts `__main__` for a service, and the fake nodes start `of_image` for a pod.
`pod` reads the pod, which stays on a fake node. `launch` prepares one start, and `report` says
how it differs from a kubelet's. ADR 41 has the reasons.

    workload, container        the workload and the container that a stand-in replaces
    environment, differences   its variables, and the parts of its pod that are left out
    program, probes            start the program, and probe it
    network                    relays connections between the pod's loopback and this machine's
"""
