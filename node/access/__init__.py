"""Who may connect to a client port. Nodes, the proxy and the relay share these rules."""
