title: The shop stays available while etcd loses its leader
services:
  shop:
    budget: {unavailable_max: 5s}
workload: {writers: 1, rate: 20/s, linearizable: 10/s, serializable: 5/s, watchers: 1, leases: 1}
steady: {operations_min: 10/s, patience: 1m}
steps:
  - kill: leader
  - wait: new leader
  - start: down
  - wait: converged
  - pause: {nodes: leader, for: 3s}
  - sleep: 4s
