# Alerts for Prometheus. `for` is short, because all of a cluster's members are on one machine.
groups:
  - name: conclave
    rules:
      - alert: ConclaveSupervisorDown
        # Without the supervisor there are no metrics for the other rules.
        expr: up{job="conclave"} == 0 or absent(up{job="conclave"})
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The supervisor does not answer. The whole cluster has ended, or its port is closed.
          next: conclave ls; conclave up; conclave dashboard --port 2378 --no-open
      - alert: ConclaveUnavailable
        expr: conclave_health{state="unavailable"} == 1
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: The cluster does not serve.
          next: conclave health
      - alert: ConclaveDegraded
        # Also while it alternates between degraded and unavailable.
        expr: conclave_health{state="healthy"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A member is not healthy, a link is cut, or an alarm is raised.
          next: conclave health
      - alert: ConclaveNoLeader
        expr: conclave_has_leader == 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: The cluster has no leader and accepts no writes.
          next: conclave status; conclave faults; conclave start all
      - alert: ConclaveQuorumLost
        expr: conclave_quorum_up < conclave_quorum_needed
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: Fewer voters are up than a majority takes.
          next: conclave status; conclave start all
      - alert: ConclaveNodeDown
        expr: conclave_node_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} does not serve."
          next: conclave health; conclave logs {{ $labels.node }}; conclave start {{ $labels.node }}
      - alert: ConclaveManyElections
        expr: increase(conclave_leader_elections_total[5m]) > 3
        labels: { severity: warning }
        annotations:
          summary: Leaders do not last.
          next: conclave history; conclave top
      - alert: ConclaveNodeBehind
        expr: conclave_node_lag_entries > 10000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is {{ $value }} entries behind."
          next: conclave status -o wide
      - alert: ConclaveSlowHeartbeats
        expr: conclave_heartbeat_rtt_seconds{quantile="0.99"} > 0.1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Heartbeats from {{ $labels.from }} to {{ $labels.to }} take {{ $value }} s."
          next: conclave faults; conclave doctor
      - alert: ConclaveSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[1m])) > 0.1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value }} s for a sync."
          next: conclave doctor
      - alert: ConclaveStoreFull
        expr: etcd_mvcc_db_total_size_in_bytes > 0.9 * (etcd_server_quota_backend_bytes > 0)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has used nine tenths of its quota."
          next: etcdctl compact REVISION; etcdctl defrag --cluster
      - alert: ConclaveStateDiffers
        expr: increase(conclave_state_mismatches_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "The state of {{ $labels.instance }} differs from the others'."
          next: conclave status; conclave replace the one that is corrupt
      - alert: ConclaveFaultForgotten
        expr: conclave_fault_active > 0
        for: 30m
        labels: { severity: info }
        annotations:
          summary: "A fault of kind {{ $labels.kind }} has been in force for half an hour."
          next: conclave faults; conclave heal
