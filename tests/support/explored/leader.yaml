# The leader is stopped and comes back. There are never two leaders, and in the end there is one.
services:
  app:
    run: ${BUILT}/leader
    replicas: 2
    ready: {http: "http://127.0.0.1:{port}/"}
    leads: {http: "http://127.0.0.1:{port}/leader", every: 100ms}
steps:
  - stop: app.leader
  - start: app
