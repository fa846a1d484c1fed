# Patroni has to see a change of its configuration. Debian's Python has the packages that it needs.
services:
  app:
    run: /usr/bin/python3 patroni_cache.py
    env: {PYTHONPATH: "../../../.cache/patroni-${PATRONI}"}
    ready: {http: "http://127.0.0.1:{port}/", timeout: 50s}
steps:
  - exec: |
      conclave kv put /service/demo/config '{"pause": true}'
  - expect: {command: "curl -fsS 127.0.0.1:$APP_PORT/ | grep pause", timeout: "${LIMIT}"}
