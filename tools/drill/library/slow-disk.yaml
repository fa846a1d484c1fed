title: Each fsync on the leader takes 50 ms longer; writes are slow, but succeed
repeat: 2
steps:
  - slow: {nodes: leader, fsync: 50ms, for: 6s}
  - sleep: 7s
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 3s, elections_max: 2, write_p99_max: 1500ms, recover_max: 15s}
