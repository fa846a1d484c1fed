kubernetes: {install: [../crd.yaml]}
services:
  operator:
    run: ../../../.cache/languages/controller-runtime/controller
steps:
  - exec: kubectl create -f ../database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
