title: The leader is killed during kubectl requests and a Deployment rollout
services:
  apiserver:
    run: conclave kube exec apiserver
    ready: {http: "https://127.0.0.1:{port}/readyz", timeout: 5m}
  controller-manager:
    run: conclave kube exec controller-manager
    ready: {http: "https://127.0.0.1:{port}/healthz", timeout: 5m}
  fake-nodes:
    run: conclave kube exec fake-nodes -- --nodes 3 --bind
  kube-create:
    run: conclave kube probe create
    ready: {http: "http://127.0.0.1:{port}/", timeout: 1m}
    probe: {http: "http://127.0.0.1:{port}/", every: 250ms, timeout: 1s}
    budget: {unavailable_max: 8s}
  kube-get:
    run: conclave kube probe get
    ready: {http: "http://127.0.0.1:{port}/", timeout: 1m}
    probe: {http: "http://127.0.0.1:{port}/", every: 250ms, timeout: 1s}
    budget: {unavailable_max: 8s}
  kube-list:
    run: conclave kube probe list
    ready: {http: "http://127.0.0.1:{port}/", timeout: 1m}
    probe: {http: "http://127.0.0.1:{port}/", every: 250ms, timeout: 1s}
    budget: {unavailable_max: 8s}
  kube-watch:
    run: conclave kube probe watch
    ready: {http: "http://127.0.0.1:{port}/", timeout: 1m}
    probe: {http: "http://127.0.0.1:{port}/", every: 250ms, timeout: 1s}
    budget: {unavailable_max: 8s}
workload: {writers: 1, rate: 20/s, linearizable: 10/s, serializable: 5/s, watchers: 1, leases: 1}
steady: {operations_min: 10/s, patience: 2m}
repeat: 3
steps:
  - exec: conclave kube probe rollout
  - kill: leader
  - wait: new leader
  - sleep: 3s
  - start
  - wait: converged
  - exec: {command: conclave kube probe check, timeout: 3m}
budget: {unavailable_max: 4s, recover_max: 30s}
