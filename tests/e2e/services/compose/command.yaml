# One member with a command, and its data in a folder that the engine creates for root.
services:
  etcd:
    image: ${IMAGE}
    environment:
      - ETCD_AUTO_COMPACTION_MODE=revision
      - ETCD_AUTO_COMPACTION_RETENTION=500
      - ETCD_MAX_TXN_OPS=2
    command: etcd -advertise-client-urls=http://etcd:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /store
    volumes: ["./volumes/etcd:/store"]
    ports: ["127.0.0.1:2379:2379"]
