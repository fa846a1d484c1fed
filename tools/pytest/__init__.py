"""The pytest plugin: the fixtures `conclave_cluster` and `conclave_kube`, and their searches."""
