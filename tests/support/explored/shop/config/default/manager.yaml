apiVersion: apps/v1
kind: Deployment
metadata: {name: shop-controller-manager, namespace: shop-system}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      serviceAccountName: shop
      containers:
        - name: manager
          image: shop
          command: [/manager]
          args: [--health-port=8081, --pod=$(POD_NAME)]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports: [{name: webhook, containerPort: 9443}]
          readinessProbe: {httpGet: {path: /readyz, port: 8081}}
          volumeMounts: [{name: certificate, mountPath: /tmp/k8s-webhook-server/serving-certs}]
      volumes: [{name: certificate, secret: {secretName: shop-certificate}}]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: shop, namespace: shop-system}
spec: {selector: {matchLabels: {app: shop}}}
