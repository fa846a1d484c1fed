apiVersion: v2
name: shop
description: A chart with the usual parts, for the tests of fake nodes.
version: 1.0.0
