"""Who may connect to a client port. Nodes, the proxy and the relay share these rules.

audience   decides by its connection whether a client may use a port
refusal    tells a refused client of this machine why, in its own protocol, and disconnects it
"""
