kubernetes: true
faults: all
setup: [kubectl apply -f crd.yaml, kubectl wait --for=condition=Established -f crd.yaml]
services:
  operator: {run: kopf run --all-namespaces operator.py}
steps:
  - exec: kubectl create -f database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
  - exec: kubectl delete database mine
