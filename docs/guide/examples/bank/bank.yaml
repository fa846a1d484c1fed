faults: all
setup: [conclave kv put bank/a 100, conclave kv put bank/b 0]
services:
  bank: {run: "python3 bank.py {port}", ready: {http: "http://127.0.0.1:{port}/"}}
steps:
  - exec: curl -fsS 127.0.0.1:$BANK_PORT/move
  - expect: {command: "curl -fsS 127.0.0.1:$BANK_PORT/total | grep -qx 100", timeout: 5s}
