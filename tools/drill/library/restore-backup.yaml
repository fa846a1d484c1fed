title: All nodes lose their disks, and the cluster is restored from a snapshot
steps:
  - snapshot
  - sleep: 2s
  - kill: {nodes: all, lose_disk: true}
  - restore
  - wait: converged
  - sleep: 2s
budget: {unavailable_max: 60s, downtime_max: 60s, given_up_time_max: 15s}
