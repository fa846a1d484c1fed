# Three members that know each other by name, and announce no client URL.
x-member: &member
  image: ${IMAGE}
  environment:
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_INITIAL_CLUSTER: one=http://one:2380,two=http://two:2380,three=http://three:2380
    ETCD_INITIAL_CLUSTER_TOKEN: trial
services:
  one:
    <<: *member
    command: /usr/local/bin/etcd --name one --initial-advertise-peer-urls http://one:2380
    ports: ["127.0.0.1:2379:2379"]
  two:
    <<: *member
    command: [sh, -c, "exec etcd --name two --initial-advertise-peer-urls http://two:2380"]
  three:
    <<: *member
    entrypoint: /usr/local/bin/etcd
    command: --name three --initial-advertise-peer-urls http://three:2380
