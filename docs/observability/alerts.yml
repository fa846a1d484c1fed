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
          summary: The supervisor is not responding. The cluster has stopped, or it has no --metrics-listen.
          next: conclave ls; conclave up
      - alert: ConclaveUnavailable
        expr: conclave_health{state="unavailable"} == 1
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: The cluster is unavailable.
          next: conclave health
      - alert: ConclaveWritesRefused
        expr: conclave_health_reason{code="alarm"} == 1
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: The NOSPACE or the CORRUPT alarm is active, so writes are refused.
          next: conclave health; conclave alarm list
      - alert: ConclaveHistoryChanged
        expr: conclave_health_reason{code="history-changed"} == 1
        labels: { severity: critical }
        annotations:
          summary: The revision went back, or members were forced out. Acknowledged writes may be lost.
          next: conclave health
      - alert: ConclaveDegraded
        # Also while it alternates between degraded and unavailable.
        expr: conclave_health{state="healthy"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A member is unhealthy, a link is down, an alarm is active, or a backup is overdue.
          next: conclave health
      - alert: ConclaveNoLeader
        expr: conclave_has_leader == 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: The cluster has no leader and cannot accept writes.
          next: conclave status; conclave diagnose
      - alert: ConclaveQuorumLost
        expr: conclave_quorum_up < conclave_quorum_needed
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: The cluster has lost quorum. Fewer than a majority of voting members are up.
          next: conclave status; conclave diagnose
      - alert: ConclaveNodeDown
        expr: conclave_node_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is not serving requests."
          next: conclave diagnose; conclave logs {{ $labels.node }}
      - alert: ConclaveManyElections
        expr: increase(conclave_leader_elections_total[5m]) > 3
        labels: { severity: warning }
        annotations:
          summary: The cluster had more than 3 leader elections in the last 5 minutes.
          next: conclave history; conclave diagnose --since 1h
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
          next: conclave diagnose; conclave faults
      - alert: ConclaveUnansweredHeartbeats
        expr: avg_over_time(conclave_heartbeat_unanswered_ratio[1m]) > 0.05
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the heartbeats from {{ $labels.from }} to {{ $labels.to }} are unanswered."
          next: conclave diagnose; conclave status -o wide
      - alert: ConclaveCertificateExpiring
        expr: conclave_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: A certificate expires within 30 days, or has expired.
          next: conclave health
      - alert: ConclaveBackupFailing
        expr: conclave_backup_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Scheduled backups have failed for five minutes.
          next: conclave status
      - alert: ConclaveBackupOverdue
        expr: conclave_backup_overdue == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No scheduled backup has succeeded for two intervals, or changes are not saved.
          next: conclave status; conclave snapshot ls
      - alert: ConclaveBackupDamaged
        expr: conclave_backup_verification_problems > 0
        labels: { severity: critical }
        annotations:
          summary: The verification has found a damaged or missing backup.
          next: conclave snapshot ls
      - alert: ConclaveBackupUnverified
        # The first verification begins after 10 minutes. Until one completes, it has no metric.
        expr: >-
          time() - conclave_backup_last_verification_timestamp_seconds > 2 * 86400
          or (conclave_backup_overdue unless conclave_backup_last_verification_timestamp_seconds)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The backups were never verified, or not for two days.
          next: conclave events --type backup.unverified; conclave snapshot verify
      - alert: ConclaveBackupNotDeleted
        expr: conclave_health_warning{code="backup-not-deleted"} == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Expired backups cannot be deleted, and pile up.
          next: conclave health
      - alert: ConclaveSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[1m])) > 0.1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile fsync duration on {{ $labels.instance }} is {{ $value }} s."
          next: conclave diagnose
      - alert: ConclaveStoreFull
        expr: etcd_mvcc_db_total_size_in_bytes > 0.9 * (etcd_server_quota_backend_bytes > 0)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has used more than 90% of its storage quota."
          next: conclave diagnose
      - alert: ConclaveQuotaNear
        # It needs only the supervisor, unlike the rule above.
        expr: conclave_node_database_size_bytes > 0.8 * conclave_node_database_quota_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has used more than 80% of its storage quota."
          next: conclave health
      - alert: ConclaveRepairAbandoned
        expr: conclave_health_warning{code="repair-abandoned"} == 1
        labels: { severity: critical }
        annotations:
          summary: The automatic repair has given up, and the cluster needs a person.
          next: conclave health
      - alert: ConclaveMixedVersions
        expr: conclave_health_warning{code="mixed-versions"} == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The members have run different versions for 30 minutes.
          next: conclave status
      - alert: ConclaveStateDiffers
        expr: increase(conclave_state_mismatches_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "A corruption check on {{ $labels.instance }} found inconsistent data between members."
          limitation: Cannot fire with --engine etcd, which lacks this metric. Its CORRUPT alarm fires ConclaveWritesRefused.
          next: conclave status
      - alert: ConclaveFaultForgotten
        expr: conclave_fault_active > 0
        for: 30m
        labels: { severity: info }
        annotations:
          summary: "An injected {{ $labels.kind }} fault has been active for 30 minutes."
          next: conclave faults; conclave heal
