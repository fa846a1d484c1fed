title: The lock service survives a paused leader
services:
  lockd:
    run: python lockd.py {port}
    ready: {http: "http://127.0.0.1:{port}/healthz"}
    probe: {http: "http://127.0.0.1:{port}/lock", every: 100ms, timeout: 1s}
    budget: {unavailable_max: 3s}
workload: {rate: 50/s, linearizable: 20/s, serializable: 10/s}
steady: {operations_min: 10/s}
steps:
  - transfer: n1
  - pause: {nodes: n1, for: 6s}
  - wait: new leader
  - sleep: 7s
