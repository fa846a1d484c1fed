apiVersion: mail.test/v1
kind: Queue
metadata: {name: mine}
spec: {size: 1, storageClass: fast}
