# Copied from deploy/alerts.yaml by "make manifests", because a chart reads only its own files.
# Alert rules for Prometheus, one cluster per Prometheus job "raftcask" (rule_files: in prometheus.yml). Each says what to do
# first, and links to its remedy in docs/monitoring.md. `raftcask doctor` names the node and the reason.
groups:
  - name: raftcask
    rules:
      - alert: RaftcaskTakesNoWrites
        expr: max by (job) (raftcask_writes_possible) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: Nobody can write. Start the nodes that are down; if most are lost for good, see "raftcask recover --help".
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcasktakesnowrites
      - alert: RaftcaskAllNodesDown # the other rules need a node that answers; discovery may also list none
        expr: max by (job) (up{job="raftcask"}) == 0 or absent(up{job="raftcask"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No node answers Prometheus. Start the nodes; if they run, look at the network, the certificates and the login of Prometheus.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskallnodesdown
      - alert: RaftcaskCanLoseNoNode
        expr: max by (job) (raftcask_failure_tolerance) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The next failure stops all writes. Bring back the node that is down or behind, and stop no other.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskcanlosenonode
      - alert: RaftcaskCanLoseNoZone
        expr: max by (job) (raftcask_critical_zones) > 0
        for: 15m # longer than a standby needs to replace a lost voter
        labels: {severity: warning}
        annotations:
          summary: The loss of one zone would stop all writes. Bring back the nodes that are down, or add one in another zone.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskcanlosenozone
      - alert: RaftcaskNodeDown
        expr: up{job="raftcask"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcasknodedown
      - alert: RaftcaskNodeNotReady
        expr: raftcask_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready. Its /readyz says why."
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcasknodenotready
      - alert: RaftcaskNodeBehind
        expr: max by (job, member) (raftcask_peer_behind_entries) > 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is {{ $value }} log entries behind. Look at its disk and its network."
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcasknodebehind
      - alert: RaftcaskDiskFull
        expr: raftcask_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full. Make room; the node goes on by itself.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskdiskfull
      - alert: RaftcaskDiskFullSoon
        expr: predict_linear(raftcask_filesystem_free_bytes[1h], 4 * 3600) < 0 and raftcask_filesystem_free_bytes < 0.3 * raftcask_filesystem_size_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: At this rate the disk of {{ $labels.instance }} is full within four hours.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskdiskfullsoon
      - alert: RaftcaskMemoryFull
        expr: raftcask_memory_full == 1
        labels: {severity: critical}
        annotations:
          summary: The keys fill the memory, so {{ $labels.instance }} refuses new ones. Delete keys, or add memory.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskmemoryfull
      - alert: RaftcaskMemoryFullSoon
        expr: raftcask_index_bytes >= 0.8 * (raftcask_max_memory_bytes > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The keys take more than 80 % of the memory that {{ $labels.instance }} has for them.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskmemoryfullsoon
      - alert: RaftcaskDamagedData
        expr: raftcask_damaged_places > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged data. Its log says what to do."
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskdamageddata
      - alert: RaftcaskDiskFault
        expr: max by (job, member, fault) (raftcask_disk_fault{fault!="last-copy"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The data directory of {{ $labels.member }} is {{ $labels.fault }}, and not healed yet.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskdiskfault
      - alert: RaftcaskLastCopy
        expr: max by (job, member) (raftcask_disk_fault{fault="last-copy"}) == 1
        labels: {severity: critical}
        annotations:
          summary: The cluster lacks acknowledged writes that only {{ $labels.member }} has. Keep its data directory.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcasklastcopy
      - alert: RaftcaskTooManyClients
        expr: raftcask_connected_clients / raftcask_max_clients > 0.8 or raftcask_etcd_connections / raftcask_max_clients > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The clients of {{ $labels.instance }} take more than 80 % of --max-clients. A full node refuses all but administrators.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcasktoomanyclients
      - alert: RaftcaskLeaderChanges
        expr: sum by (job) (increase(raftcask_elections_won_total[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader keeps changing. Look for a slow disk, a busy machine or a bad network.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskleaderchanges
      - alert: RaftcaskSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(raftcask_log_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One sync in a hundred takes more than 100 ms on {{ $labels.instance }}. Every write waits for them.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskslowdisk
      - alert: RaftcaskClockWrong
        expr: abs(raftcask_clock_offset_seconds) > 1
        for: 5m # a cluster of one node follows its clock after ten minutes
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} is {{ $value }} seconds off. Keys expire by the cluster's clock, which is right as long as most clocks are.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskclockwrong
      - alert: RaftcaskCertificateExpiresSoon # lower the time if your certificates live for less than a month
        expr: raftcask_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.setting }} of {{ $labels.instance }} expires within two weeks. Replace the file; the node needs no restart.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskcertificateexpiressoon
      - alert: RaftcaskCertificateNotValid
        expr: raftcask_certificate_valid == 0
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.setting }} of {{ $labels.instance }} has expired or is not valid yet, so new connections fail. Replace the file, or correct the clock.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskcertificatenotvalid
      - alert: RaftcaskLogLinesDropped
        expr: increase(raftcask_log_lines_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.log }} log of {{ $labels.instance }} loses lines. Look at the program or the disk that takes them.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskloglinesdropped
      - alert: RaftcaskUnknownOutcomes
        expr: sum by (job) (increase(raftcask_commands_total{outcome="unknown"}[5m])) > 0
        labels: {severity: info}
        annotations:
          summary: Some clients don't know whether their writes were applied. They must read before they write again.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskunknownoutcomes
      - alert: RaftcaskBackupTooOld # remove it if you make no backups with "raftcask backup"
        expr: time() - max by (job) (raftcask_last_backup_timestamp_seconds) > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: No node's data was backed up for two days.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskbackuptooold
      - alert: RaftcaskBackupBehind
        expr: min by (job) (raftcask_backup_lag_seconds >= 0) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The continuous backup lacks the writes of the last five minutes or more.
          runbook_url: https://github.com/raftcask/raftcask/blob/main/docs/monitoring.md#raftcaskbackupbehind
