kubernetes: {install: [../crd.yaml]}
services:
  operator:
    run: ../../../.cache/languages/kube-rs/debug/controller
steps:
  - exec: kubectl create -f ../database.yaml
  - exec: kubectl patch database mine --type merge -p '{"spec":{"size":2}}'
  - expect: kubectl get database mine -o 'jsonpath={.status.size}' | grep -x 2
