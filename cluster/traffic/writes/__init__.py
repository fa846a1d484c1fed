"""Identifies a write by its content, and finds out whether it has changed the store.

digest     removes the values that differ between runs, and hashes the rest
etcd       the content and the effect of a put, a delete or a transaction
kube       the content of a write to Kubernetes
versions   its effect, from the resourceVersions that were known before
seen       the objects that a service has received
changes    the fields in which the body of a write differs from such an object
"""
