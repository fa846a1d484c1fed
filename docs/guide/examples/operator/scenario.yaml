kubernetes: {install: [crd.yaml]}
faults: all
services:
  operator: {run: kopf run --all-namespaces operator.py}
steps:
  - exec: kubectl create -f database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
  - exec: kubectl delete database mine
