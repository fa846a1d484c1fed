title: Random kills, pauses, partitions and lossy links for 30 seconds
steps:
  - every: 1s..3s
    for: 30s
    steps:
      - kill: any
      - sleep: 1s
      - start
      - wait: ready
      - pause: {nodes: any, for: 1s}
      - sleep: 2s
      - partition: {groups: minority, for: 2s}
      - link: {ways: all, loss: 5%, delay: 5ms, for: 2s}
      - sleep: 3s
      - wait: ready
      - wait: converged
budget: {unavailable_max: 5s, elections_max: 4, recover_max: 15s}
