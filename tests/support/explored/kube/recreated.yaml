# The database is deleted, and created again. DELETES is by-name or by-owner.
kubernetes: true
faults: all
setup: [kubectl apply -f crd.yaml, kubectl wait --for=condition=Established -f crd.yaml]
services:
  operator:
    run: ../../../../.cache/kopf-1.45.2/bin/python versions.py ${DELETES}
steps:
  - exec: kubectl create -f database.yaml
  - exec: kubectl delete database mine
  - exec: kubectl create -f database.yaml
