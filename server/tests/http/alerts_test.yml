# Unit tests for `promtool test rules`. alerts.rs runs them.
rule_files:
  - ../../../docs/operations/alerts.yml
evaluation_interval: 1m
tests:
  - name: an unreachable member alerts and a removed member does not
    interval: 1m
    input_series:
      - series: 'etcd_server_has_leader{job="keelson", instance="a"}'
        values: 1+0x30
      - series: 'etcd_network_known_peers{instance="a", Remote="healthy"}'
        values: 1+0x10
      - series: 'etcd_network_active_peers{instance="a", Remote="healthy"}'
        values: 1+0x10
      - series: 'etcd_network_known_peers{instance="a", Remote="removed"}'
        values: 1 0+0x9
      - series: 'etcd_network_active_peers{instance="a", Remote="removed"}'
        values: 1 0+0x9
      - series: 'etcd_network_known_peers{instance="a", Remote="lost"}'
        values: 1+0x10
      - series: 'etcd_network_active_peers{instance="a", Remote="lost"}'
        values: 1 0+0x9
    promql_expr_test:
      - expr: count by (alertname, Remote) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="KeelsonPeerUnreachable", Remote="lost"}'
            value: 1

  - name: one member down is not critical and all members down is
    interval: 1m
    input_series:
      - series: 'up{job="keelson", instance="a"}'
        values: 0+0x10
      - series: 'up{job="keelson", instance="b"}'
        values: 1+0x5 0+0x4
      - series: 'up{job="keelson", instance="c"}'
        values: 1+0x5 0+0x4
      - series: 'etcd_server_has_leader{job="keelson", instance="b"}'
        values: 1+0x5 stale
      - series: 'etcd_server_has_leader{job="keelson", instance="c"}'
        values: 1+0x5 stale
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, job) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 8m
        exp_samples:
          - labels: '{alertname="KeelsonAllMembersDown", job="keelson"}'
            value: 1

  - name: a healthy cluster does not hide one that is down
    interval: 1m
    input_series:
      - series: 'up{job="keelson", instance="a"}'
        values: 0+0x5
      - series: 'up{job="keelson-2", instance="b"}'
        values: 1+0x5
      - series: 'etcd_server_has_leader{job="keelson-2", instance="b"}'
        values: 1+0x5
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="KeelsonAllMembersDown", job="keelson"}'
            value: 1

  - name: service discovery drops all targets
    interval: 1m
    input_series:
      - series: 'up{job="keelson", instance="a"}'
        values: 1 stale
      - series: 'etcd_server_has_leader{job="keelson", instance="a"}'
        values: 1 stale
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="KeelsonAllMembersDown"}'
            value: 1

  - name: an old read view alerts until it is released
    interval: 1m
    input_series:
      - series: 'etcd_server_has_leader{job="keelson", instance="a"}'
        values: 1+0x30
      - series: 'keelson_oldest_read_view_age_seconds{job="keelson", instance="a"}'
        values: 0+60x25 0
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - labels: '{alertname="KeelsonOldReadView", instance="a"}'
            value: 1
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 26m
        exp_samples: []
