apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: queues.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Queue, plural: queues, singular: queue}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [size]
              properties:
                size: {type: integer, minimum: 1}
                owner: {type: string}
                comment: {type: string}
                zone:
                  type: string
                  default: north
                  x-kubernetes-validations: [{rule: self == oldSelf, message: zone is immutable}]
                group: {type: string}
                secretName: {type: string}
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
