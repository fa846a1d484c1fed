"""The rules that admit clients to a port. Nodes, the proxy and the relay share them.

audience   decides by its connection whether a client may use a port
refusal    tells a refused client of this machine why, in its own protocol, and disconnects it
"""
