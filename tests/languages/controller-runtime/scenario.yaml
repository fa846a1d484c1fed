kubernetes: true
setup: [kubectl apply -f ../crd.yaml, kubectl wait --for=condition=Established -f ../crd.yaml]
services:
  operator:
    run: ../../../.cache/languages/controller-runtime/controller
steps:
  - exec: kubectl create -f ../database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
