apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: shop
  annotations: {cert-manager.io/inject-ca-from: shop-system/serving}
webhooks:
  - name: odd.shop.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig:
      service: {namespace: shop-system, name: shop-webhook, path: /validate}
    rules:
      - {apiGroups: [shop.example.com], apiVersions: [v1], resources: [shelves], operations: [CREATE, UPDATE]}
---
apiVersion: v1
kind: Service
metadata: {name: shop-webhook, namespace: shop-system}
spec:
  selector: {app: shop}
  ports: [{port: 443, targetPort: webhook}]
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: own, namespace: shop-system}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: serving, namespace: shop-system}
spec:
  dnsNames: [shop-webhook.shop-system.svc]
  issuerRef: {name: own}
  secretName: shop-certificate
