# For `promtool test rules`.
rule_files: [../../../monitoring/prometheus-rules.yaml]
tests:
  - name: a group stays behind while its leader changes
    interval: 1m
    input_series:
      - { series: 'thebes_group_oldest_age_seconds{instance="a",station="orders",group="billing"}', values: 900 900 900 stale }
      - { series: 'thebes_group_oldest_age_seconds{instance="b",station="orders",group="billing"}', values: _ _ _ 900x5 }
      - { series: 'thebes_group_oldest_age_seconds{instance="b",station="orders",group="quick"}', values: 1x8 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - { labels: 'ALERTS{alertname="ThebesGroupBehind",alertstate="firing",severity="warning",station="orders",group="billing"}', value: 1 }
  - name: only the disk that fills quickly is reported
    interval: 1m
    input_series:
      - { series: 'thebes_disk_usable_bytes{instance="a"}', values: 1000-5x60 }
      - { series: 'thebes_disk_usable_bytes{instance="b"}', values: 1000-1x60 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - { labels: 'ALERTS{alertname="ThebesDiskWillBeFull",alertstate="firing",severity="critical",instance="a"}', value: 1 }
  - name: a node stays down, and a target that is no Thebes does not count as a node
    interval: 1m
    input_series:
      - { series: 'up{job="j",instance="a"}', values: 1 0x90 }
      - { series: 'thebes_start_time_seconds{job="j",instance="a"}', values: 5 stale }
      - { series: 'up{job="other",instance="b"}', values: 1 0x90 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - { labels: 'ALERTS{alertname="ThebesNodeDown",alertstate="firing",severity="critical",job="j",instance="a"}', value: 1 }
