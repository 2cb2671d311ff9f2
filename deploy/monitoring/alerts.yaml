# Alert rules of Prometheus for Martlet and etcd. Each cluster needs its own job, or its own namespace. The job's name must contain `etcd` or `martlet`.
#
# Alerts that begin with `etcd` have the names, thresholds and severities of etcd's own rules (contrib/mixin). Use only one of the two sets.
groups:
  - name: martlet
    rules:
      - alert: etcdMembersDown
        expr: up{job=~".*(etcd|martlet).*"} == 0 or rate(etcd_network_peer_sent_failures_total[2m]) > 0.01
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: A member is down or unreachable.
          description: "{{ $labels.job }}: {{ $labels.instance }} {{ if $labels.To }}cannot reach member {{ $labels.To }}{{ else }}is down{{ end }}."

      - alert: etcdInsufficientMembers
        expr: sum by (job, namespace) (up{job=~".*(etcd|martlet).*"}) < (count by (job, namespace) (up{job=~".*(etcd|martlet).*"}) + 1) / 2
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no quorum and rejects writes.
          description: "{{ $labels.job }}: only {{ $value }} members are up."

      - alert: etcdNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A member has no leader.
          description: "{{ $labels.job }}: {{ $labels.instance }} has no leader."

      - alert: etcdHighNumberOfLeaderChanges
        expr: max by (job, namespace) (increase(etcd_server_leader_changes_seen_total[15m])) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader changes often.
          description: "{{ $labels.job }}: {{ $value | humanize }} changes in 15 minutes. Common reasons are slow disks, slow networks and overloaded machines."

      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: >-
          100 * sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{grpc_service=~"etcdserverpb.*",
          grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{grpc_service=~"etcdserverpb.*"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations: &failed
          summary: Many requests fail.
          description: "{{ $labels.job }}: {{ $value | humanize }}% of the {{ $labels.grpc_method }} requests to {{ $labels.instance }} fail."
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: >-
          100 * sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{grpc_service=~"etcdserverpb.*",
          grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{grpc_service=~"etcdserverpb.*"}[5m])) > 5
        for: 5m
        labels: {severity: critical}
        annotations: *failed

      # This metric exists only with `--metrics extensive`. A defragmentation does not block other requests.
      - alert: etcdGRPCRequestsSlow
        expr: >-
          histogram_quantile(0.99, sum without (grpc_type) (rate(grpc_server_handling_seconds_bucket{grpc_service=~"etcdserverpb.*",
          grpc_type="unary", grpc_method!="Defragment"}[5m]))) > 0.15
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Requests are slow.
          description: "{{ $labels.job }}: 1% of the {{ $labels.grpc_method }} requests to {{ $labels.instance }} take more than {{ $value | humanizeDuration }}."

      - alert: etcdMemberCommunicationSlow
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The network between members is slow.
          description: "{{ $labels.job }}: 1% of the round trips from {{ $labels.instance }} to {{ $labels.To }} take more than {{ $value | humanizeDuration }}."

      - alert: etcdHighNumberOfFailedProposals
        expr: rate(etcd_server_proposals_failed_total[15m]) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Many proposals fail.
          description: "{{ $labels.job }}: {{ $value | humanize }} proposals per second fail on {{ $labels.instance }}."

      - alert: etcdHighFsyncDurations
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: &disk
          summary: The disk is slow.
          description: "{{ $labels.job }}: 1% of the syncs on {{ $labels.instance }} take more than {{ $value | humanizeDuration }}."
      - alert: etcdHighFsyncDurations
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: critical}
        annotations: *disk

      - alert: etcdHighCommitDurations
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations: *disk

      - alert: etcdDatabaseQuotaLowSpace
        expr: 100 * etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 95
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The database is almost full. Members reject writes when it reaches the quota.
          description: "{{ $labels.job }}: the database of {{ $labels.instance }} uses {{ $value | humanize }}% of --quota-backend-bytes. Compact and defragment it, or raise the quota."

      - alert: etcdExcessiveDatabaseGrowth
        expr: predict_linear(etcd_mvcc_db_total_size_in_bytes[4h], 4 * 3600) > etcd_server_quota_backend_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The database will be full in less than four hours.
          description: "{{ $labels.job }}: the database of {{ $labels.instance }} will reach {{ $value | humanize1024 }}B, more than --quota-backend-bytes."

      - alert: etcdDatabaseHighFragmentationRatio
        expr: >-
          etcd_mvcc_db_total_size_in_use_in_bytes / etcd_mvcc_db_total_size_in_bytes < 0.5
          and etcd_mvcc_db_total_size_in_use_in_bytes > 100 * 1024 * 1024
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Defragmentation would free more than half of the database file.
          description: "{{ $labels.job }}: {{ $labels.instance }} uses only {{ $value | humanizePercentage }} of its database file. Run `etcdctl defrag`."

      - alert: martletAlarm
        expr: max by (job, namespace, alarm_type) (etcd_debugging_server_alarms) > 0
        labels: {severity: critical}
        annotations:
          summary: The cluster has an alarm. With NOSPACE it rejects writes, with CORRUPT members contain different data.
          description: "{{ $labels.job }}: {{ $labels.alarm_type }}. Run `etcdctl alarm list`."

      - alert: martletCertificateExpires
        expr: martlet_certificate_expiration_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate expires in less than a week.
          description: "{{ $labels.job }}: a certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."

      - alert: martletBackupIsLate
        expr: time() - martlet_backup_last_success_timestamp_seconds > 2 * martlet_backup_interval_seconds + 300
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A member does not complete its backups.
          description: "{{ $labels.job }}: search the log of {{ $labels.instance }} for `backup failed`."
