# Each transfer counts exactly once, however often it is requested.
setup: [conclave kv put bank/a 100, conclave kv put bank/b 0]
services:
  bank: {run: python ledger.py, ready: {http: "http://127.0.0.1:{port}/"}}
steps:
  - exec: curl -fsS 127.0.0.1:$BANK_PORT/move/rent
  - exec: curl -fsS 127.0.0.1:$BANK_PORT/move/food
  - expect: curl -fsS 127.0.0.1:$BANK_PORT/balances | grep -x '80 20'
