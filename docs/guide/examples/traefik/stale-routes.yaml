title: How long does Traefik serve stale routes while a member is partitioned from its peers?
setup:
  - conclave kv put traefik/http/routers/canary/rule 'Path(`/canary`)'
  - conclave kv put traefik/http/routers/canary/service ping@internal
  - conclave kv put traefik/http/routers/canary/middlewares/0 canary
  - conclave kv put traefik/http/middlewares/canary/headers/customResponseHeaders/X-Canary none
services:
  gate:
    run: >-
      traefik --entrypoints.web.address=127.0.0.1:{port} --ping.manualrouting
      --providers.etcd.endpoints=$ETCDCTL_ENDPOINTS --providers.providersthrottleduration=100ms
      --global.checknewversion=false
    ready: {http: "http://127.0.0.1:{port}/canary", timeout: 1m}
    fresh:
      key: traefik/http/middlewares/canary/headers/customResponseHeaders/X-Canary
      http: "http://127.0.0.1:{port}/canary"
      every: 250ms
    budget: {stale_max: 4s}
workload: {rate: 20/s, linearizable: 10/s, serializable: 5/s}
steady: {operations_min: 5/s}
steps:
  - partition: {groups: n1, for: 9s}
  - sleep: 10s
  - partition: {groups: n2, for: 9s}
  - sleep: 10s
  - partition: {groups: n3, for: 9s}
  - sleep: 10s
