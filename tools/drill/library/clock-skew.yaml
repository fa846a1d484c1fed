title: Clocks are off by a minute and drift; leases and reads stay correct
steps:
  - slow: {nodes: leader, clock: +60s, clock_rate: 1.1, for: 8s}
  - slow: {nodes: any-follower, clock: -60s, clock_rate: 0.9, for: 8s}
  - sleep: 9s
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 3s, elections_max: 2, recover_max: 15s}
