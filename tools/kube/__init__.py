"""Kubernetes on a cluster: a control plane whose parts are services, and nodes without a kubelet.

`conclave kube up` adds the services `apiserver`, `controller-manager` and `scheduler`. Each runs
`conclave kube exec PART`, which finds the real program and its arguments, and becomes that program.
The port is that of the service. FLAGs after `--` are added to the arguments.
A drill file can start the same services:

    services:
      apiserver:
        run: conclave kube exec apiserver
        ready: {http: "https://127.0.0.1:{port}/readyz", timeout: 60s}
      controller-manager:
        run: conclave kube exec controller-manager
        ready: {http: "https://127.0.0.1:{port}/healthz", timeout: 60s}

`apiserver` comes first: it writes the kubeconfig of the others, and `kube/kubeconfig` below the
cluster's directory for kubectl. `conclave kube env` names that file.

    control_plane                               starts the parts of Kubernetes as services
    client, informer, api                       requests to Kubernetes, watches
    fake_nodes                                  nodes without a kubelet
    fake_addresses, fake_behaviour, fake_logs   the addresses, annotations and logs of their pods
    stand_in, images                            local programs in the place of containers
    manifests                                   installs manifests
    idle                                        finds out when the controllers have finished
    probe                                       simulates users of kubectl during a drill
    errors                                      the errors of the client
"""

from pathlib import Path

NOWHERE = Path(__file__).with_name("nowhere.yaml")
"""A kubeconfig that leads to no cluster."""
