# A request to app-1 may fail, but app-2 has to get the lock after it.
services:
  app:
    run: ${BUILT}/mutex ${SESSION}
    replicas: 2
    ready: {http: "http://127.0.0.1:{port}/", timeout: 50s}
steps:
  - exec: {command: "curl -fsS 127.0.0.1:$APP_1_PORT/work", allow_failure: true}
  - expect: {command: "curl -fsS 127.0.0.1:$APP_2_PORT/work", timeout: "${LIMIT}"}
