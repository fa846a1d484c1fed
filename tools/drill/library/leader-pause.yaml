title: The leader is paused and resumes in a later term; it must not serve stale reads
repeat: 5
steps:
  - pause: {nodes: leader, for: 3s}
  - wait: new leader
  - sleep: 3s
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 4s, elections_max: 3, recover_max: 15s}
