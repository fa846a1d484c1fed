"""The Python API. Programs import its names from `conclave`.

cluster, handle, service_handle   `Cluster`, and its nodes, faults and services
kv, watcher, events               its keys, their changes, and its events
kube, kube_*                      a Kubernetes control plane on it
async_cluster, async_kv, threads  the same for asyncio
boundary                          names the cluster in the hint of each error
diagnostics                       status and logs for a wait that timed out
"""
