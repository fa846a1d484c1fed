apiVersion: v1
kind: Secret
metadata: {name: database}
stringData: {user: shop}
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec:
  clusterIP: None
  selector: {app: database}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: database}
spec:
  replicas: 2
  serviceName: database
  selector: {matchLabels: {app: database}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
  template:
    metadata: {labels: {app: database}}
    spec:
      initContainers:
        - {name: proxy, image: none, restartPolicy: Always}
        - {name: permissions, image: none}
      containers:
        - name: database
          image: none
          env: [{name: USER, valueFrom: {secretKeyRef: {name: database, key: user}}}]
          volumeMounts: [{name: data, mountPath: /data}]
          readinessProbe: {tcpSocket: {port: 5432}, initialDelaySeconds: 1}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
