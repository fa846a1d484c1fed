# The Deployment and the status follow the database, and its deletion leaves nothing.
kubernetes: {install: [crd.yaml]}
services:
  operator:
    run: node finalizer.mjs
steps:
  - exec: kubectl create -f database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
  - exec: kubectl delete database mine
