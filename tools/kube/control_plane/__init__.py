"""The control plane: programs, certificates, arguments, and its services on a cluster.

address           publishes and looks up the address and credentials of the API server that
                  conclave has started
arguments         builds the command lines of the *parts*
egress            the proxy through which the API server connects to nodes, pods, services and
                  webhooks
encryption        explains an API server that cannot read encrypted objects
files             the files of a control plane
kubeconfig_file   writes kubeconfigs: where the API server is, and a token for it
part              the parts of a control plane
plane             starts and ends a Kubernetes control plane, as services of a cluster
preset            the user's settings of `conclave kube up`
programs          finds the programs of Kubernetes on this machine, and checks their versions
run               replaces this process (exec) by a program of Kubernetes
this_machine      decides whether a host that a Kubernetes object names is this machine
"""
