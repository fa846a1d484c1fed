apiVersion: example.com/v1
kind: Database
metadata:
  name: mine
spec:
  size: 1
