title: Links have 20 ms of latency, as between cities; writes slow down, but the leader is stable
steps:
  - link: {ways: all, delay: 20ms, jitter: 5ms, for: 12s}
  - sleep: 13s
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 1500ms, elections_max: 1, write_p99_max: 750ms, recover_max: 15s}
