# The cases that last for days. At the evaluation interval of alerts_test.yml, each would take minutes.

rule_files:
  - alerts.yml

evaluation_interval: 1h

tests:
  - name: the only cluster is gone for good, and so is a target that never answered
    interval: 1h
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1 1 stale"
      - series: up{job="lockstead", cluster="mistyped", instance="a:1"}
        values: "0 stale"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 4h
        exp_samples:
          - {labels: '{alertname="LocksteadClusterGone", cluster="main"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 3d
        exp_samples:
          - {labels: '{alertname="LocksteadClusterGone", cluster="main"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 3d4h
        exp_samples:
          - {labels: '{alertname="LocksteadNotScraped"}', value: 1}

  - name: two upgrades are forgotten, one of them in a cluster that stops for a night; one is finished, one rolled back
    interval: 1h
    input_series:
      - series: up{job="lockstead", cluster="forgotten", instance="a:1"}
        values: "1x180"
      - series: lockstead_upgrade_unfinished{job="lockstead", cluster="forgotten", instance="a:1"}
        values: "1x170 0x9"
      - series: lockstead_upgrade_unfinished{job="lockstead", cluster="forgotten", instance="b:1"}
        values: "1x170 0x9"
      - series: up{job="lockstead", cluster="stopped", instance="a:1"}
        values: "1x99 stale _x9 1x70"
      - series: lockstead_upgrade_unfinished{job="lockstead", cluster="stopped", instance="a:1"}
        values: "1x99 stale _x9 1x60 0x9"
      - series: up{job="lockstead", cluster="finished", instance="a:1"}
        values: "1x180"
      - series: lockstead_upgrade_unfinished{job="lockstead", cluster="finished", instance="a:1"}
        values: "1x150 0x29"
      - series: up{job="lockstead", cluster="rolled-back", instance="a:1"}
        values: "1x180"
      - series: lockstead_upgrade_unfinished{job="lockstead", cluster="rolled-back", instance="a:1"}
        values: "1x150 stale"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 6d23h
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 7d
        exp_samples:
          - {labels: '{alertname="LocksteadUpgradeUnfinished", cluster="forgotten"}', value: 1}
          - {labels: '{alertname="LocksteadUpgradeUnfinished", cluster="stopped"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 7d4h
