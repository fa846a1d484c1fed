title: An operator recovers after the etcd leader is killed, and after five seconds without quorum
services:
  apiserver:
    run: conclave kube exec apiserver
    ready: {http: "https://127.0.0.1:{port}/readyz", timeout: 5m}
  operator:
    run: conclave kube probe operator
  # Variables set the probe's options: CONCLAVE_KUBE_PROBE_OBJECT, _FIELD, _VALUE, _UNTIL, _UNTIL_OBJECT, _UNTIL_COMMAND.
  reconcile:
    run: conclave kube probe reconcile
    ready: {http: "http://127.0.0.1:{port}/", timeout: 1m}
    probe: {http: "http://127.0.0.1:{port}/", every: 250ms, timeout: 2s}
    budget: {unavailable_max: 20s}
workload: {writers: 1, rate: 20/s, linearizable: 10/s, serializable: 5/s, watchers: 1, leases: 1}
steady: {operations_min: 10/s, patience: 2m}
steps:
  - kill: leader
  - wait: new leader
  - start
  - wait: converged
  - sleep: 5s
  - kill: majority
  - sleep: 5s
  - start
  - wait: ready
  - wait: converged
  - sleep: 5s
budget: {unavailable_max: 12s, recover_max: 30s}
