# The ConfigMap and the status follow the database.
kubernetes: {install: [crd.yaml]}
services:
  operator:
    run: ../../../../.cache/kopf-1.42.2/bin/python states.py
steps:
  - exec: kubectl create -f database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
  - exec: kubectl delete database mine
