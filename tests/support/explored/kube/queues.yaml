# BUG selects the planted bugs of queue_controller.py.
kubernetes: {install: [queue-crd.yaml]}
properties: all
services:
  operator:
    run: ../../../../.cache/kopf-1.42.2/bin/python queues.py
steps:
  - exec: kubectl apply -f queue.yaml
