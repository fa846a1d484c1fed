title: Nodes are added and removed under load, and finally the leader is removed
cluster: {nodes: 3}
steps:
  - repeat: 2
    steps:
      - add
      - wait: converged
      - sleep: 1s
      - remove: any-follower
      - sleep: 1s
  - add
  - wait: converged
  - remove: leader
  - wait: new leader
  - sleep: 2s
budget: {unavailable_max: 4s, elections_max: 3}
