# MODE is put or txn.
faults: all
setup: [conclave kv put state new]
services:
  app: {run: "python3 gateway.py ${MODE}"}
steps:
  - expect: {command: conclave kv get state | grep -q finished, timeout: "${LIMIT}"}
