title: A follower is killed and restarted five times; the other nodes keep serving clients
repeat: 5
steps:
  - kill: any-follower
  - sleep: 1s
  - start
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 1500ms, elections_max: 1, recover_max: 15s}
