# MODE is header or event.
faults: all
setup: [conclave kv put state new]
services:
  app: {run: "python3 gateway.py ${MODE}"}
steps:
  - exec: conclave kv put state changed
  - expect: {command: grep -q changed $TMPDIR/copy, timeout: "${LIMIT}"}
