"""Resources that the supervisor holds for the nodes: ports, shared memory, files.

ports            chooses, stores and reserves the ports
shared_memory    each node's status page, and the list of faults
node_config      the configuration of one node
served_nodes     records which nodes have ever served
restored_stores  records the stores that a restore has created
aside            the data that was set aside, below `removed/`
scratch          temporary directories on the disk of the data, below `saved/`
"""
