"""Reads Kubernetes' objects without its schemas, for the proxy and the commands on data. Pure.

protobuf       the fields of a message, and Kubernetes' envelope
cbor           objects in CBOR
built_in       the groups that the API server itself stores
objects        names and versions in the API's messages, in JSON and protobuf
stored         the metadata of an object in etcd: identity, owners, deletion, last writer
definition     the versions of a CustomResourceDefinition
layout         the keys under which the API server stores objects
kinds          the kind of a stored object, as people and kubectl name it
field_names    names for the numbers of common fields
document       a whole object as plain values, within a budget
paths          the paths of its fields, and those in which two objects differ
service_names  the services of `conclave kube`
"""
