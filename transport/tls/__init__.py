"""TLS between clients and a member, and between members.

    files        the names of certificate and key files
    context      turns the files into `ssl` contexts
    peer         the contexts between members
    names        matches the names in a certificate by Go's rules
    usability    finds the certificates that Go accepts and OpenSSL does not
    admission    judges certificates of clients: revoked ones, allowed host names
    ciphers      the names of cipher suites
    connection   TLS for one connection of asyncio
    check        checks, with a handshake in memory, that two sets of files fit
    inspect      reads certificates that others have issued
    peer_files   the TLS settings between the members of `conclave-etcd`
    stamp        detects that a certificate or a key was renewed, so that its user can load it again

Only `files` is imported here, so that processes without TLS do not load `ssl`.
"""

from conclave.transport.tls.files import ClientFiles, ServerFiles

__all__ = ["ClientFiles", "ServerFiles"]
