title: A follower falls behind, all other nodes lose their disks, and the cluster is recovered
steps:
  - stop: any-follower
  - sleep: 1s
  - kill: {nodes: "!down", lose_disk: true}
  - recover
  - wait: converged
  - sleep: 2s
budget: {unavailable_max: 60s, downtime_max: 60s, given_up_time_max: 15s}
