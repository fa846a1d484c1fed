"""Connections to the other members: messages, addresses, and digests of their states.

addresses      addresses of the other members
connections    keeps this member connected to the other members of the Raft configuration
host_names     resolves the host names of members in the background
messages       encodes, sends and decodes the messages between members
ports          the sockets at which a member without a supervisor listens for its peers
state_digest   the checksums that members exchange with heartbeats
"""
