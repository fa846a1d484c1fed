services:
  shop:
    image: docker.io/library/python:3.13-slim
    command: python3 -u /shop.py
    volumes: ["./shop.py:/shop.py:ro"]
    env_file: etcd.env
    ports: ["127.0.0.1:8000:8000"]
    stop_signal: SIGINT
