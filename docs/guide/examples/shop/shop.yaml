title: The shop sells while etcd loses its leader
services:
  shop:
    budget: {unavailable_max: 5s}
steps:
  - kill: leader
  - wait: new leader
  - start: down
  - wait: converged
  - pause: {nodes: leader, for: 3s}
  - sleep: 4s
