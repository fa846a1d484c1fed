"""A *stand-in* is a local program that takes the place of a Deployment's container.

`__main__` starts the program, and does for it what a kubelet does for a container:

    API server ──egress proxy──► `services` ──► webhook ┐
    API server ◄──────────────── `network` ◄─── client  ├ the program, in `namespaces`
    Secrets and ConfigMaps ────► `volumes` ───► files   ┘

The Deployment's pods stay on the fake nodes. ADR 41 has the reasons.
"""
