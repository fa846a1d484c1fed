"""The two implementations of `run.backend`: `etcd` and `kube`. `choose` picks one."""
