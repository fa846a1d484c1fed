# A command that calls the scripts of Bitnami's image, and gives the volume to its account `etcd`.
services:
  etcd:
    image: ${IMAGE}
    user: root
    environment:
      ALLOW_NONE_AUTHENTICATION: "yes"
    volumes:
      - ./store:/bitnami/etcd
      - ./missing.yml:/opt/bitnami/etcd/conf/etcd.conf.yml:ro  # the engine creates a directory
    ports: ["127.0.0.1:2379:2379"]
    command:
      - bash
      - -ec
      - |
        bash /opt/bitnami/scripts/etcd/setup.sh
        chown -R etcd:etcd /bitnami/etcd
        exec /opt/bitnami/scripts/etcd/entrypoint.sh /opt/bitnami/scripts/etcd/run.sh
    healthcheck:
      test: [CMD, sh, /opt/bitnami/scripts/etcd/healthcheck.sh]
