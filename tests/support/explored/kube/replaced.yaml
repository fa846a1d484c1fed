# One step replaces the database. OPERATOR is `-m kopf run -A records_size.py` or `versions.py`.
kubernetes: {install: [crd.yaml]}
faults: all
services:
  operator:
    run: ../../../../.cache/kopf-1.45.2/bin/python ${OPERATOR}
steps:
  - exec: kubectl create -f database.yaml
  - exec: "sed 's/size: 1/size: 2/' database.yaml | kubectl replace --force -f -"
