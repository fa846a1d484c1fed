resources: [webhook.yaml, manager.yaml, rbac.yaml, crd.yaml]
