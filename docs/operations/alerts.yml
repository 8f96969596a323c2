# Alerts for Prometheus. What each one means, and what to do, is in monitoring.md beside this file.
# Put the label that tells your clusters apart in the place of `job`.
groups:
  - name: keelson-cluster
    rules:
      - alert: KeelsonMemberDown
        expr: up{job=~".*(etcd|keelson).*"} == 0 or absent(etcd_server_has_leader)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A member does not answer
          description: "{{ $labels.instance }} of {{ $labels.job }} has not been scraped for a minute."
      - alert: KeelsonAllMembersDown
        # The second part covers targets that service discovery has dropped.
        expr: max by (job) (up{job=~".*(etcd|keelson).*"}) == 0 or on () absent(etcd_server_has_leader)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: All members are down
          description: 'Prometheus has not scraped any member of {{ or $labels.job "any cluster" }} for 1 minute.'
      - alert: KeelsonNoQuorum
        expr: sum by (job) (etcd_server_has_leader) < (count by (job) (etcd_server_id) + 1) / 2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Fewer members than a quorum know a leader
          description: "{{ $labels.job }} takes no writes and answers no linearizable reads."
      - alert: KeelsonNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A member knows no leader
          description: "{{ $labels.instance }} is cut off, or there is no leader at all."
      - alert: KeelsonLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total[15m]) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Leaders change often
          description: "{{ $labels.instance }} has seen {{ $value }} leaders within a quarter of an hour."
      - alert: KeelsonHeartbeatsLate
        expr: rate(etcd_server_heartbeat_send_failures_total[5m]) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The leader has no time for its heartbeats
          description: "{{ $labels.instance }} sends heartbeats late: processor or disk are overloaded."
      - alert: KeelsonFollowerLags
        expr: keelson_peer_lag_entries > 100000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A member is far behind
          description: "{{ $labels.To }} lacks {{ $value }} entries of the leader's log."
      - alert: KeelsonFarBehind
        expr: keelson_far_behind == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: A member does not catch up
          description: "{{ $labels.instance }} has needed a snapshot for half an hour, and refuses writes."
      - alert: KeelsonPeerUnreachable
        # A removed member keeps its series, with the value 0.
        expr: (etcd_network_known_peers == 1) unless on (instance, Remote) (etcd_network_active_peers == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A member has no connection to another one
          description: "{{ $labels.instance }} does not reach {{ $labels.Remote }}."
      - alert: KeelsonPeerSlow
        expr: |
          histogram_quantile(0.99, sum by (instance, To, le)
            (rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Heartbeats take long
          description: "A heartbeat of {{ $labels.instance }} to {{ $labels.To }} takes {{ $value }} s."
  - name: keelson-requests
    rules:
      - alert: KeelsonRequestsFail
        expr: |
          sum by (job, instance, grpc_service, grpc_method)
            (rate(grpc_server_handled_total{grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (job, instance, grpc_service, grpc_method)
            (rate(grpc_server_handled_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Requests fail
          description: "{{ $value }} of the calls of {{ $labels.grpc_method }} to {{ $labels.instance }} fail."
      - alert: KeelsonProposalsFail
        expr: rate(etcd_server_proposals_failed_total[15m]) > 0.01
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Writes get no outcome in time
          description: "Of {{ $labels.instance }}, {{ $value }} writes a second time out."
      - alert: KeelsonQueueFull
        expr: keelson_queue_commands > 10000 or keelson_queue_bytes > 100000000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Writes pile up
          description: "{{ $value }} wait at {{ $labels.instance }}; soon new ones are refused."
      - alert: KeelsonSlowRequests
        expr: rate(keelson_slow_requests_total[5m]) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Requests take too long
          description: "{{ $value }} a second at {{ $labels.instance }}: see its log, and the phases."
      - alert: KeelsonApplySlow
        expr: rate(etcd_server_slow_apply_total[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Applying takes too long
          description: "Batches at {{ $labels.instance }} take longer than --warning-apply-duration."
      - alert: KeelsonReadsUnconfirmed
        expr: rate(etcd_server_read_indexes_failed_total[5m]) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The leader cannot be confirmed
          description: "Linearizable reads at {{ $labels.instance }} wait or fail."
  - name: keelson-disk
    rules:
      - alert: KeelsonFsyncSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le)
            (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Syncing the log takes long
          description: "One sync in a hundred of {{ $labels.instance }} takes {{ $value }} s or more."
      - alert: KeelsonFsyncVerySlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le)
            (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: Syncing the log takes very long
          description: "One sync in a hundred of {{ $labels.instance }} takes {{ $value }} s or more."
      - alert: KeelsonCommitSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le)
            (rate(etcd_disk_backend_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Write batches of the store take long
          description: "One batch in a hundred of {{ $labels.instance }} takes {{ $value }} s or more."
      - alert: KeelsonQuotaNear
        expr: keelson_quota_used_bytes / etcd_server_quota_backend_bytes > 0.85
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The quota is nearly used up
          description: "{{ $labels.instance }} has used {{ $value }} of its quota."
      - alert: KeelsonNoSpace
        expr: etcd_debugging_server_alarms{alarm_type="NOSPACE"} == 1
        labels:
          severity: critical
        annotations:
          summary: There is no room, and writes are refused
          description: "Member {{ $labels.server_id }} has raised NOSPACE."
      - alert: KeelsonQuarantined
        expr: keelson_integrity_quarantined == 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: A member does not heal
          description: "{{ $labels.instance }} has found its data damaged or different, and has not healed for ten minutes."
      - alert: KeelsonDamageFound
        expr: increase(keelson_integrity_findings_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: Damaged or different data was found
          description: "{{ $labels.instance }} found data that is wrong ({{ $labels.kind }}). It heals by itself; look at its disk."
      - alert: KeelsonScrubStands
        expr: time() - keelson_integrity_last_pass_timestamp_seconds > 86400 and keelson_integrity_last_pass_timestamp_seconds > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Tables are not read any more
          description: "{{ $labels.instance }} has not read all of its tables for a day."
      - alert: KeelsonCorrupt
        expr: etcd_debugging_server_alarms{alarm_type="CORRUPT"} == 1
        labels:
          severity: critical
        annotations:
          summary: Members hold different data
          description: "Member {{ $labels.server_id }} is under the alarm CORRUPT."
      - alert: KeelsonDiskFull
        expr: keelson_disk_free_bytes < 2000000000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The disk is nearly full
          description: "The disk of {{ $labels.instance }} has {{ $value }} bytes left."
      - alert: KeelsonCompactionBehind
        expr: keelson_compaction_debt_revisions > 1000000
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Old revisions are not removed
          description: "At {{ $labels.instance }} {{ $value }} compacted revisions wait to be removed."
      - alert: KeelsonOldReadView
        expr: keelson_oldest_read_view_age_seconds > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: An old read view keeps compaction from freeing disk space
          description: "{{ $labels.instance }} has held a read view for {{ $value | humanizeDuration }}. Look for a slow snapshot or range client."
  - name: keelson-process
    rules:
      - alert: KeelsonDescriptors
        expr: process_open_fds / process_max_fds > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Few file descriptors are left
          description: "{{ $labels.instance }} uses {{ $value }} of its descriptors."
      - alert: KeelsonWatchersBehind
        expr: etcd_debugging_mvcc_slow_watcher_total > 100 and keelson_watch_held_bytes > 10000000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Clients do not read what they watch
          description: "{{ $value }} watchers of {{ $labels.instance }} are behind."
      - alert: KeelsonLogLinesDropped
        expr: increase(keelson_log_lines_dropped_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: Log lines are lost
          description: "The output of {{ $labels.instance }}'s log takes lines too slowly."
      - alert: KeelsonCertificateEnds
        expr: keelson_tls_certificate_not_after_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: A certificate ends within two weeks
          description: "The {{ $labels.side }} certificate of {{ $labels.instance }} ends in {{ $value }} s."
