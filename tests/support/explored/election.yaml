# The replicas start in turn: app-1 leads, app-2 waits for app-1, and app-3 waits for app-2.
services:
  app:
    run: node election.js ${ETCD3}
    replicas: 3
    ready: {http: "http://127.0.0.1:{port}/", timeout: 50s}
    leads: {http: "http://127.0.0.1:{port}/leader", every: 500ms, timeout: 10s}
    budget: {no_leader_max: "${LIMIT}"}
steps:
  - exec: curl -fsS 127.0.0.1:$APP_2_PORT/setting
