"""The tunnel: TLS beneath the ZeroMQ connections of a member, in a child process.

    ZeroMQ ──hidden socket──► tunnel ══TLS══► the peer's tunnel ──hidden socket──► its ZeroMQ

Each ZeroMQ connection is one TLS connection, and both end together. So the mesh notices a dead or
slow peer as it does without TLS.

    process        the member's side: starts the child, and passes sockets to it
    hidden_socket  unix sockets that no other account can reach
    __main__       the child: accepts and dials connections
    handshake      one handshake, and etcd's checks of the peer's certificate
    pump           copies the bytes of established connections
"""
