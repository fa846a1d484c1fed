"""What a restore of keys knows about Kubernetes. It needs no API server.

Any restore:

review              refuses the objects that it must not write
definitions         the versions in which a custom resource may be stored
services            the ports and IPs that other Services have taken; the allocation of node ports
owners              finds the owners of objects
collector           the owners that the garbage collector may remember as deleted
controller_manager  stops that of `conclave kube` during the writes
fields              the fields that a write changes

With `--namespace` or `--kind`:

parent              the Namespace or the CustomResourceDefinition whose deletion is taken back
deletion            the last revision before that deletion began
selection           the keys to compare: `of_namespace` or `of_kinds`
selected            the review of those objects together
planned             the facts that it keeps about each
orphans             those that the garbage collector would delete at once
volumes             the PersistentVolumes of their claims
order               the order of their writes
"""
