x-member: &member
  image: conclave                      # was: quay.io/coreos/etcd:v3.5.21
  environment:
    ETCD_DATA_DIR: /etcd-data
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380
  healthcheck:
    test: [CMD, etcdctl, endpoint, health]

services:
  a:
    <<: *member
    command: etcd --name a --initial-advertise-peer-urls http://a:2380 --advertise-client-urls http://a:2379
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data-a:/etcd-data"]
  b:
    <<: *member
    command: etcd --name b --initial-advertise-peer-urls http://b:2380 --advertise-client-urls http://b:2379
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["data-b:/etcd-data"]
  c:
    <<: *member
    command: etcd --name c --initial-advertise-peer-urls http://c:2380 --advertise-client-urls http://c:2379
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["data-c:/etcd-data"]

volumes:
  data-a:
  data-b:
  data-c:
