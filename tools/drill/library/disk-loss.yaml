title: The leader loses its disk and is replaced; no write may be lost
steps:
  - kill: {nodes: leader, lose_disk: true}
  - wait: new leader
  - sleep: 1s
  - replace: down
  - wait: converged
  - sleep: 2s
budget: {unavailable_max: 6s, downtime_max: 30s, given_up_writes_max: 0}
