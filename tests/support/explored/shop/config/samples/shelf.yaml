apiVersion: shop.example.com/v1
kind: Shelf
metadata: {name: mine}
spec: {size: 1}
