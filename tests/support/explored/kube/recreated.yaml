# The database is deleted, and created again. DELETES is by-owner, or a bug of versions.py.
kubernetes: {install: [crd.yaml]}
faults: all
services:
  operator:
    run: ../../../../.cache/kopf-1.45.2/bin/python versions.py ${DELETES}
steps:
  - exec: kubectl create -f database.yaml
  - exec: kubectl delete database mine
  - exec: kubectl create -f database.yaml
