# The controller misses a change if it has no watch at that moment.
kubernetes: {install: [crd.yaml]}
services:
  operator:
    run: ../../../../.cache/kopf-1.42.2/bin/python changes.py
steps:
  - exec: kubectl create -f database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
  - exec: kubectl delete database mine
