title: A majority of the nodes is killed; writes fail until quorum is restored
repeat: 2
steps:
  - kill: majority
  - sleep: 3s
  - start
  - wait: ready
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 12s, elections_max: 4, recover_max: 15s}
