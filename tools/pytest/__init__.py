"""The pytest plugin: the fixtures `conclave_cluster` and `conclave_kube`, and their searches.

plugin          the fixtures, the marker and the hooks
clusters, kube  lend a cluster or a control plane to a test
explore         turns a search into the result of a test
isolation       keeps tests away from the user's own etcd and Kubernetes
"""
