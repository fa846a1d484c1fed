"""What a restore of keys knows about Kubernetes. It needs no API server.

review      refuses the objects that any restore must not write
services    the ports and IPs that other Services have taken; the allocation of node ports
fields      the fields that a write changes
selection   the keys of a namespace
deletion    the last revision before the deletion of a namespace began
namespace   the review of a whole namespace
owners      finds the owners of its objects
volumes     the PersistentVolumes of its claims
order       the order of its writes
"""
