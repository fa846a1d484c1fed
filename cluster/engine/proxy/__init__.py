"""The proxy through which the programs of a drill reach a target. It applies the permission.

    exec, services, Python ──► port of a on loopback │ permission │ ──► member a

`server` has the ports, `grpc` and `http` carry the calls, and `rules` decides on each request.
The load of a drill and the supervisor connect to the members directly.
"""
