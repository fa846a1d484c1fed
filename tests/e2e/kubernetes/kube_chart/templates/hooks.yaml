apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations: {helm.sh/hook: post-install}
spec:
  template:
    spec:
      restartPolicy: Never
      initContainers: [{name: proxy, image: none, restartPolicy: Always}]
      containers: [{name: migrate, image: none}]
---
apiVersion: v1
kind: Pod
metadata:
  name: connects
  annotations: {helm.sh/hook: test}
spec:
  restartPolicy: Never
  containers: [{name: connects, image: none}]
