title: All links between nodes drop 5% of messages; no acknowledged write is lost
steps:
  - link: {ways: all, loss: 5%, for: 12s}
  - sleep: 13s
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 3s, elections_max: 3, recover_max: 15s}
