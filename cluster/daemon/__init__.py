"""The supervisor's process: it builds the parts of one cluster, runs them, and cleans up.

daemon          the entry point: locks, configuration, ports and cleanup
life            the event loop: sockets, the start, background tasks
core            builds the table of nodes, the driver, the services and the access to members
handlers        builds the handlers of the methods
api             the functions behind the management socket
startup         starts all nodes, and reports progress to the launcher
shutdown        stops the services and the nodes
directory       locks and releases the data and runtime directories
trial           keeps new settings only if the cluster becomes ready with them
linked_socket   the socket's second path, which all homes of an account share
successor       the next supervisor of a cluster that is connected again
"""
