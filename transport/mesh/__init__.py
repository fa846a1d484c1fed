"""Messages between members over ZeroMQ, with large payloads in shared memory.

fault             computes the effect of injected network faults on each message, without I/O
fault_mesh        wraps a mesh, the transport between members
frame             the frame format between members: a fixed header, then the payload
link_check        link checks: round trips between members that exchange no other messages
mesh              the mesh: sends messages to the peers of one member, and receives theirs
peer_connection   the connection to one peer
port              the interface of a mesh, the transport between a member and its peers
rings             sets up and ends the rings between members
route             the addresses at which the members of a cluster listen for each other
traffic           counters of the messages that a mesh sent, received and refused
tunnel            the tunnel: TLS beneath the ZeroMQ connections of a member, in a child process
zeromq            ZeroMQ sockets with the settings that conclave needs
"""
