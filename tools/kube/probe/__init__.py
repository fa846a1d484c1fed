"""Simulates users of kubectl during a drill, as services that the supervisor probes.

    probe ──GET /──► kube-create ──POST configmap──► API server ──► etcd

The service answers a probe when the API server has answered, so its outages are those of kubectl.
At the end, `conclave kube probe check` compares the objects that were acknowledged, those that
exist, and those in the events of a watch.

    condition   the conditions that show that an operator has handled a change
    field       paths to the fields of a Kubernetes object
    objects     the objects that Kubernetes drills create: a namespace, config maps and a deployment
    operator    a small example of an operator, for the drill `kube-operator`
    reconcile   the probe of an operator
    record      records what the simulated users of kubectl saw during a drill
    rollout     starts the rollout of a deployment for a Kubernetes drill
    service     load for Kubernetes drills
    stored      proves that the API server has stored the change of a probe
"""
