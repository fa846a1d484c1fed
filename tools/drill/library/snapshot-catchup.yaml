title: A follower falls behind the leader's compacted log and catches up from a snapshot
cluster: {nodes: 3, settings: {snapshot-count: 100}}
repeat: 2
steps:
  - kill: any-follower
  - sleep: 4s
  - start
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 1500ms, elections_max: 1, recover_max: 15s}
