# For "promtool test rules". Time begins at 0.
rule_files: [../../../../deploy/alerts.yaml]
evaluation_interval: 15s
tests:
  - name: one node is down, then all are, then discovery lists none
    interval: 1m
    input_series:
      - {series: 'up{job="raftcask",instance="n1"}', values: 0x10 stale}
      - {series: 'up{job="raftcask",instance="n2"}', values: 1x4 0x5 stale}
    promql_expr_test:
      - {eval_time: 4m, expr: &critical 'count by (alertname) (ALERTS{severity="critical",alertstate="firing"})', exp_samples: []}
      - {eval_time: 6m, expr: *critical, exp_samples: &down [{labels: '{alertname="RaftcaskAllNodesDown"}', value: 1}]}
      - {eval_time: 20m, expr: *critical, exp_samples: *down}
  - name: the keys grow to the limit, and a node without a limit stays quiet
    interval: 1m
    input_series:
      - {series: 'up{job="raftcask"}', values: 1x20}
      - {series: 'raftcask_index_bytes{instance="n1"}', values: 70x4 90x9 100x5}
      - {series: 'raftcask_max_memory_bytes{instance="n1"}', values: 100x20}
      - {series: 'raftcask_memory_full{instance="n1"}', values: 0x14 1x5}
      - {series: 'raftcask_index_bytes{instance="n2"}', values: 100x20}
      - {series: 'raftcask_max_memory_bytes{instance="n2"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 8m, expr: 'count by (alertname) (ALERTS{alertstate="firing"})', exp_samples: []}
      - {eval_time: 12m, expr: 'count by (alertname) (ALERTS)', exp_samples: [{labels: '{alertname="RaftcaskMemoryFullSoon"}', value: 1}]}
      - {eval_time: 16m, expr: *critical, exp_samples: [{labels: '{alertname="RaftcaskMemoryFull"}', value: 1}]}
  - name: connections leak, on the Redis port of one node and on etcd's port of another
    interval: 1m
    input_series:
      - {series: 'raftcask_connected_clients{instance="n1"}', values: 10x4 90x9}
      - {series: 'raftcask_max_clients{instance="n1"}', values: 100x14}
      - {series: 'raftcask_connected_clients{instance="n2"}', values: 10x14}
      - {series: 'raftcask_etcd_connections{instance="n2"}', values: 10x4 90x9}
      - {series: 'raftcask_max_clients{instance="n2"}', values: 100x14}
    promql_expr_test:
      - {eval_time: 4m, expr: &crowded 'count(ALERTS{alertname="RaftcaskTooManyClients",alertstate="firing"})', exp_samples: []}
      - {eval_time: 8m, expr: *crowded, exp_samples: [{labels: '{}', value: 2}]}
  - name: a certificate has 14 days and 5 minutes left, and the clock is set wrong later
    interval: 1m
    input_series:
      - {series: 'up{job="raftcask"}', values: 1x20}
      - {series: 'raftcask_certificate_expiry_timestamp_seconds{setting="tls-cert"}', values: 1209900x20}
      - {series: 'raftcask_certificate_valid{setting="tls-cert"}', values: 1x10 0x10}
    promql_expr_test:
      - {eval_time: 4m, expr: &all 'count by (alertname) (ALERTS)', exp_samples: []}
      - {eval_time: 6m, expr: *all, exp_samples: [{labels: '{alertname="RaftcaskCertificateExpiresSoon"}', value: 1}]}
      - {eval_time: 15m, expr: *critical, exp_samples: [{labels: '{alertname="RaftcaskCertificateNotValid"}', value: 1}]}
