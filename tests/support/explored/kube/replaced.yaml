# One step replaces the database. OPERATOR is `-m kopf run -A records_size.py` or `versions.py`.
kubernetes: true
faults: all
setup: [kubectl apply -f crd.yaml, kubectl wait --for=condition=Established -f crd.yaml]
services:
  operator:
    run: ../../../../.cache/kopf-1.45.2/bin/python ${OPERATOR}
steps:
  - exec: kubectl create -f database.yaml
  - exec: "sed 's/size: 1/size: 2/' database.yaml | kubectl replace --force -f -"
