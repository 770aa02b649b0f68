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
