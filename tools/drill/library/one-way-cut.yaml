title: The leader can receive messages but not send them; another node must take over
repeat: 3
steps:
  - partition: {groups: leader, one_way: true, for: 5s}
  - wait: new leader
  - sleep: 5s
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 6s, elections_max: 3, recover_max: 15s}
