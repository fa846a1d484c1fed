title: The leader's container is killed and restarted
workload: {rate: 50/s, linearizable: 20/s, serializable: 10/s}
steady: {operations_min: 10/s}
steps:
  - kill: leader
  - wait: new leader
  - start: down
  - wait: converged
budget: {unavailable_max: 5s}
