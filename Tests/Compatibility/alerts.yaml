# Unit tests of deploy/monitoring/alerts.yaml: promtool test rules Tests/Compatibility/alerts.yaml
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster has no alerts
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="m1"}', values: 1x60}
      - {series: 'up{job="etcd", instance="m2"}', values: 1x60}
      - {series: 'up{job="etcd", instance="m3"}', values: 1x60}
      - {series: 'etcd_server_has_leader{job="etcd", instance="m1"}', values: 1x60}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="m1"}', values: 1x60}
      - {series: 'etcd_network_peer_sent_failures_total{job="etcd", instance="m1", To="2"}', values: 7x60}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="m1", To="2", le="0.1"}', values: 0+15x60}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="m1", To="2", le="+Inf"}', values: 0+15x60}
      - {series: 'grpc_server_handled_total{job="etcd", instance="m1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}', values: 0+1000x60}
      - {series: 'grpc_server_handled_total{job="etcd", instance="m1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}', values: 0+5x60}
      - {series: 'etcd_server_proposals_failed_total{job="etcd", instance="m1"}', values: 0+5x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="m1", le="0.256"}', values: 0+1000x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="m1", le="+Inf"}', values: 0+1005x60}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="m1"}', values: 2000000000x60}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="m1"}', values: 1000000000x60}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="m1"}', values: 900000000x60}
      - {series: 'martlet_certificate_expiration_timestamp_seconds{job="etcd", instance="m1"}', values: 1000000x60}
      - {series: 'martlet_backup_last_success_timestamp_seconds{job="etcd", instance="m1"}', values: 0+60x60}
      - {series: 'martlet_backup_interval_seconds{job="etcd", instance="m1"}', values: 10x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 1h, exp_samples: []}

  - name: each problem causes its alert
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="m1"}', values: 1x60}
      - {series: 'up{job="etcd", instance="m2"}', values: 0x60}
      - {series: 'up{job="etcd", instance="m3"}', values: 0x60}
      - {series: 'etcd_server_has_leader{job="etcd", instance="m1"}', values: 0x60}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="m1"}', values: 0+1x60}
      - {series: 'etcd_network_peer_sent_failures_total{job="etcd", instance="m1", To="2"}', values: 0+9x60}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="m1", To="2", le="0.1"}', values: 0+1x60}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="m1", To="2", le="0.4"}', values: 0+15x60}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd", instance="m1", To="2", le="+Inf"}', values: 0+15x60}
      - {series: 'grpc_server_handled_total{job="etcd", instance="m1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="OK"}', values: 0+900x60}
      - {series: 'grpc_server_handled_total{job="etcd", instance="m1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}', values: 0+100x60}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="m1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_type="unary", le="0.1"}', values: 0+1x60}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="m1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_type="unary", le="1"}', values: 0+9x60}
      - {series: 'grpc_server_handling_seconds_bucket{job="etcd", instance="m1", grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_type="unary", le="+Inf"}', values: 0+9x60}
      - {series: 'etcd_server_proposals_failed_total{job="etcd", instance="m1"}', values: 0+600x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="m1", le="1.024"}', values: 0+1x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="m1", le="2.048"}', values: 0+9x60}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="m1", le="+Inf"}', values: 0+9x60}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="m1", le="0.256"}', values: 0+1x60}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="m1", le="0.512"}', values: 0+9x60}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="m1", le="+Inf"}', values: 0+9x60}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="m1"}', values: 2000000000x60}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="m1"}', values: 1920000000+1000000x60}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd", instance="m1"}', values: 900000000x60}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="m1", server_id="1", alarm_type="NOSPACE"}', values: 1x60}
      - {series: 'martlet_certificate_expiration_timestamp_seconds{job="etcd", instance="m1"}', values: 600000x60}
      - {series: 'martlet_backup_last_success_timestamp_seconds{job="etcd", instance="m1"}', values: 60x60}
      - {series: 'martlet_backup_interval_seconds{job="etcd", instance="m1"}', values: 10x60}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="etcdMembersDown", severity="warning"}', value: 3}
          - {labels: '{alertname="etcdInsufficientMembers", severity="critical"}', value: 1}
          - {labels: '{alertname="etcdNoLeader", severity="critical"}', value: 1}
          - {labels: '{alertname="etcdHighNumberOfLeaderChanges", severity="warning"}', value: 1}
          - {labels: '{alertname="etcdHighNumberOfFailedGRPCRequests", severity="warning"}', value: 1}
          - {labels: '{alertname="etcdHighNumberOfFailedGRPCRequests", severity="critical"}', value: 1}
          - {labels: '{alertname="etcdGRPCRequestsSlow", severity="critical"}', value: 1}
          - {labels: '{alertname="etcdMemberCommunicationSlow", severity="warning"}', value: 1}
          - {labels: '{alertname="etcdHighNumberOfFailedProposals", severity="warning"}', value: 1}
          - {labels: '{alertname="etcdHighFsyncDurations", severity="warning"}', value: 1}
          - {labels: '{alertname="etcdHighFsyncDurations", severity="critical"}', value: 1}
          - {labels: '{alertname="etcdHighCommitDurations", severity="warning"}', value: 1}
          - {labels: '{alertname="etcdDatabaseQuotaLowSpace", severity="critical"}', value: 1}
          - {labels: '{alertname="etcdExcessiveDatabaseGrowth", severity="warning"}', value: 1}
          - {labels: '{alertname="etcdDatabaseHighFragmentationRatio", severity="warning"}', value: 1}
          - {labels: '{alertname="martletAlarm", severity="critical"}', value: 1}
          - {labels: '{alertname="martletCertificateExpires", severity="warning"}', value: 1}
          - {labels: '{alertname="martletBackupIsLate", severity="warning"}', value: 1}
