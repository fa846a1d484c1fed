title: A minority is isolated, then catches up without disrupting the majority
repeat: 3
steps:
  - partition: {groups: minority, for: 4s}
  - sleep: 5s
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 2500ms, elections_max: 1, recover_max: 15s}
