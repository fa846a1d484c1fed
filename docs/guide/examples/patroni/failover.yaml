title: The Patroni primary is partitioned from etcd and from its standby
services:
  db:
    replicas: 2
    ports: [pg, api]
    run: ./start.sh {replica} {port.pg} {announce.pg} {port.api} {announce.api}
    ready: {http: "http://127.0.0.1:{port.api}/readiness", timeout: 2m}
    leads: {http: "http://127.0.0.1:{port.api}/primary", every: 250ms}
    writes:
      put: psql -h 127.0.0.1 -p {port.pg} -U postgres -c "insert into ids values ({id})"
      list: psql -h 127.0.0.1 -p {port.pg} -U postgres -Atc "select id from ids"
      every: 500ms
      timeout: 5s
    budget: {two_leaders_max: 0s, no_leader_max: 1m}
workload: {rate: 20/s, linearizable: 10/s, serializable: 5/s}
steady: {patience: 1m, operations_min: 5/s}
steps:
  - partition: db.leader/db.followers,all
  - wait: {until: service db.leader=down, timeout: 1m}
  - wait: {until: service db.leader=running, timeout: 2m}
  - sleep: 2s
