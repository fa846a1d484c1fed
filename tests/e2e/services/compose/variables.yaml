# One member without a command, as for Bitnami's image.
services:
  etcd:
    image: ${IMAGE}
    environment:
      ETCD_ROOT_PASSWORD: "s3cret: $$x"
      ETCD_DATA_DIR: /stale  # that image ignores it
      ETCD_ENABLE_V2: "true"
    volumes: ["store:/bitnami/etcd"]
    ports: ["127.0.0.1:2379:2379"]
volumes:
  store:
