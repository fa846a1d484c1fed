title: The Patroni primary is partitioned and paused, and resumes after the failover
services:
  db:
    replicas: 2
    ports: [pg, api]
    run: ./start.sh {replica} {port.pg} {announce.pg} {port.api} {announce.api}
    ready: {http: "http://127.0.0.1:{port.api}/readiness", timeout: 2m}
    leads:  # A replica counts as the leader if it accepts a write.
      command: psql -h 127.0.0.1 -p {port.pg} -U postgres -c "insert into ids values (0)"
      every: 500ms
      timeout: 3s
    budget: {two_leaders_max: 0s, no_leader_max: 1m}
workload: {rate: 20/s, linearizable: 5/s}
steady: {patience: 2m, operations_min: 1/s}
steps:
  - partition: db.leader/db.followers,all
  - pause: db.leader
  - wait: {until: service db.leader=down, timeout: 1m}
  - wait: {until: service db.leader=running, timeout: 2m}
  - resume: paused
  - sleep: 10s
