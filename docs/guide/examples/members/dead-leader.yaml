title: The leader's container is killed, and starts again
steps:
  - kill: leader
  - wait: new leader
  - start: down
  - wait: converged
budget: {unavailable_max: 5s}
