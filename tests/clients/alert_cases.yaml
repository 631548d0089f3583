# Cases for `promtool test rules`, which also parses every rule and template.
rule_files: [../../cluster/monitoring/alerts.yaml]
evaluation_interval: 30s
tests:
  # The only node leads for five minutes and then goes down, which removes its series.
  - interval: 1m
    input_series:
      - series: up{job="ringmaster", instance="node-1"}
        values: 1+0x5 0+0x5
      - series: ringmaster_raft_is_leader{job="ringmaster", instance="node-1"}
        values: 1+0x5 stale
      - series: up{job="other", instance="other"}
        values: 0+0x11
    alert_rule_test:
      - {eval_time: 5m, alertname: RingmasterHasNoLeader, exp_alerts: []}
      - {eval_time: 7m, alertname: RingmasterProcessIsDown, exp_alerts: []}
      - eval_time: 7m
        alertname: RingmasterHasNoLeader
        exp_alerts: &no_leader
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "The directory has no leader: writes are unavailable"}
      - eval_time: 9m
        alertname: RingmasterProcessIsDown
        exp_alerts:
          - exp_labels: {severity: warning, job: ringmaster, instance: node-1}
            exp_annotations: {summary: Prometheus cannot scrape node-1}

  # The leader changes, and later both nodes run without one.
  - interval: 1m
    input_series:
      - series: ringmaster_raft_is_leader{instance="node-1"}
        values: 1 1 0 0 0 0
      - series: ringmaster_raft_is_leader{instance="node-2"}
        values: 0 0 1 1 0 0
    alert_rule_test:
      - {eval_time: 3m, alertname: RingmasterHasNoLeader, exp_alerts: []}
      - {eval_time: 5m, alertname: RingmasterHasNoLeader, exp_alerts: *no_leader}
