# Alerts for Prometheus (`rule_files`). `runbook` names the section that helps. The job that asks the nodes is `tokligence`, as in
# config/cluster/prometheus.yml; alerts are told once for each cluster, which is a job of its own.
groups:
  - name: tokligence-group
    rules:
      - alert: GatewayNodeDown
        expr: up{job=~"tokligence.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer. The others serve on while they are a majority."
          runbook: docs/operations.md#a-cluster
      - alert: GatewayGone
        expr: absent(up{job=~"tokligence.*"} == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node of any gateway answers, or nobody asks them any more: clients get nothing."
          runbook: docs/operations.md#a-cluster
      - alert: GatewayNoLeader
        expr: sum by (job) (tokligence_raft_is_leader) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "No node leads {{ $labels.job }}: soon no limits are granted. Start the nodes that are down."
          runbook: docs/operations.md#recovery-after-the-loss-of-a-majority
      - alert: GatewayWithoutMajority
        expr: max by (job, instance, mode) (tokligence_degradation_mode_active{mode=~"scheduling_.*"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no majority, and works in the mode {{ $labels.mode }}."
          runbook: docs/operations.md#without-a-majority
      - alert: GatewayNodeBehind
        expr: max by (job) (tokligence_raft_commit_index) - on (job) group_right () tokligence_raft_applied_index > 1000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind the group."
          runbook: docs/operations.md#a-cluster
      - alert: GatewayLogDiskSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(tokligence_raft_fsync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync the log: others may have to lead."
          runbook: docs/operations.md#logs-and-metrics
      - alert: GatewayCertificateEnded
        expr: min by (job, instance, file) (tokligence_certificate_expires_seconds) - time() <= 0
        labels: { severity: critical }
        annotations:
          summary: "A certificate ({{ $labels.file }}) of {{ $labels.instance }} has ended: the nodes refuse each other. Renew it."
          runbook: docs/operations.md#certificates
      - alert: GatewayCertificateEnds
        expr: 0 < min by (job, instance, file) (tokligence_certificate_expires_seconds) - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate ({{ $labels.file }}) of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
          runbook: docs/operations.md#certificates
      - alert: GatewayClockOff
        expr: max by (job, node) (abs(tokligence_clock_ahead_seconds)) > 5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of node {{ $labels.node }} is {{ $value | humanizeDuration }} off those of a majority."
          runbook: docs/operations.md#clocks
      - alert: GatewayStoodStill
        expr: increase(tokligence_stalled_seconds_total[10m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} stood still for {{ $value | humanizeDuration }}: its machine was paused or overloaded."
          runbook: docs/operations.md#clocks

  - name: tokligence-requests
    rules:
      - alert: GatewayRequestsWait
        expr: histogram_quantile(0.5, sum by (job, priority, le) (rate(tokligence_scheduling_latency_seconds_bucket[5m]))) > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Half of the requests of priority {{ $labels.priority }} wait longer than {{ $value | humanizeDuration }}."
          runbook: docs/configuration.md#several-upstreams
      - alert: GatewayRequestsRefused
        expr: |
          sum by (job) (rate(tokligence_requests_total{outcome="refused"}[5m]))
            / sum by (job) (rate(tokligence_requests_total[5m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests were refused or failed."
          runbook: docs/configuration.md#clients
      - alert: GatewayCircuitOpen
        # 2, a probe that is due, lasts where nobody asks for it: then nobody misses it.
        expr: max by (job, provider) (max_over_time((tokligence_circuit_breaker_state == 1)[1m:15s])) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "No node calls {{ $labels.provider }}: it kept failing, or was opened by hand."
          runbook: docs/configuration.md#circuits
      - alert: GatewayProviderFails
        expr: |
          sum by (job, provider) (rate(tokligence_upstream_calls_total{outcome="failed"}[5m]))
            / sum by (job, provider) (rate(tokligence_upstream_calls_total[5m])) > 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of {{ $labels.provider }} failed."
          runbook: docs/configuration.md#several-upstreams
      - alert: GatewayKeyStoresDown
        expr: max by (job, instance, mode) (tokligence_degradation_mode_active{mode=~"identity_.*"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches neither Redis nor the database: keys that it does not know get {{ $labels.mode }}."
          runbook: docs/operations.md#while-postgres-or-redis-is-down
      - alert: GatewayDoctorFinds
        expr: max by (job, instance, kind) (tokligence_finding{kind=~"disk_.*|ledgers_differ|database_down|redis_down|provider_silent|provider_slow|replica_down|replicas_unknown|cloud_token|client_loops|two_clusters|node_twice|copied_data"}) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.kind }}. `gateway doctor` says whom it hits and what to do."
          runbook: docs/operations.md#when-something-is-wrong
      - alert: GatewayModelsWithoutPrice
        expr: max by (job) (tokligence_models_without_price) > 0
        for: 1h
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} models have no price: what they are asked counts as nothing in budgets."
          runbook: docs/limits.md#quotas-budgets-and-prices
