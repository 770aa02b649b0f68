# Rules on the metrics and labels that etcd's standard alerts use, with windows that suit a test.
groups:
  - name: etcd
    rules:
      - alert: NoLeader
        expr: etcd_server_has_leader == 0
      - alert: MemberDown
        expr: sum by (To) (rate(etcd_network_peer_sent_failures_total[10s])) > 0
      - alert: ManyElections
        expr: increase(etcd_server_leader_changes_seen_total[1m]) > 3
      - alert: FailedCalls
        expr: rate(grpc_server_handled_total{grpc_code="Unavailable"}[1m]) > 0
      - alert: SlowCalls
        expr: histogram_quantile(0.99, rate(grpc_server_handling_seconds_bucket{grpc_type="unary"}[1m])) > 0.15
      - alert: SlowPeers
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[1m])) > 0.15
      - alert: FailedWrites
        expr: rate(etcd_server_proposals_failed_total[1m]) > 5
      - alert: SlowSyncs
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[1m])) > 0.5
      - alert: SlowCommits
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket[1m])) > 0.25
      - alert: LittleSpace
        expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.95
      - alert: Fragmented
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / etcd_mvcc_db_total_size_in_bytes < 0.5
