"""Kubernetes nodes without a kubelet: they only seem to run pods.

    python -m conclave.tools.kube.fake_nodes --directory DIR --nodes 3

Each node renews its lease, so that Kubernetes considers it alive. Its pods go through the life
cycle that a kubelet reports, and claims get volumes. So Deployments, StatefulSets, DaemonSets and
Jobs settle, and etcd sees the load of a real cluster. No container runs, but `programs`
starts the local programs that stand in for images.

`heartbeat`, `kubelet`, `volumes`, `api_services` and `workloads` send the requests. `node`, `pod`,
`pod_status`, `container`, `claim`, `references`, `mistakes` and `placement` are pure: they turn
objects into the next request.

    __main__, work        the process, and the work that it has left
    reconciler, events    calls a function for each changed object; sends warnings
    machines, addresses   the nodes that are broken; the IP addresses of pods
    process               the stand-in for one start of a container
"""
