apiVersion: example.com/v1
kind: Queue
metadata:
  name: mine
spec:
  size: 1
  owner: shop
