# KOPF is a version of kopf, and HANDLERS is generated_name.py, fixed_name.py or with_finalizer.py.
kubernetes: {install: [kopf-crd.yaml]}
services:
  operator:
    run: ../../../../.cache/kopf-${KOPF}/bin/kopf run --all-namespaces ${HANDLERS}
steps:
  - exec: kubectl create -f database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
  - exec: kubectl delete database mine
