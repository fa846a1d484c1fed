title: All nodes are restarted one by one, as in an upgrade; leadership is transferred first
repeat: 2
steps:
  - restart: {nodes: all, rolling: true}
  - wait: converged
  - sleep: 1s
budget: {unavailable_max: 2500ms, elections_max: 6, recover_max: 15s}
