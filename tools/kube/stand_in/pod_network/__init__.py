"""The network of a stand-in: one namespace for the program, and one for its *gateway*.

    program ── cable ── gateway ──► `router` ──Unix socket──► the router of another stand-in
                           ├──────► `resolver`, for the cluster's DNS names
                           └──────► the API server, as `kubernetes.default.svc`

`wiring` builds this, and relays a few `ports` of this machine. The router passes whole IP
`packets` on, so each port and protocol works without root. `records` derives the endpoints and
names of Services, and `failures` keeps the connections that have failed.
"""
