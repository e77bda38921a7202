# `promtool test rules alerts_test.yml`. Each group plays one case through and looks at everything that fires: the alert
# it is about does not before its time, does after it, and no other does beside it without being named.
#
# `0+5x20` is 0 and then 20 steps of 5; `7x20` is 7 and then 20 times the same; `_x2` is nothing, twice.
# An `expr` without `exp_samples` expects that nothing fires.

rule_files:
  - alerts.yml
  - deadlock-alert.yml

evaluation_interval: 15s

tests:
  - name: a busy cluster of three is restarted node by node, and nothing fires
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x100 0x1 1x300"
      - series: up{job="lockstead", cluster="main", instance="b:1"}
        values: "1x200 0x2 1x200"
      - series: up{job="lockstead", cluster="main", instance="c:1"}
        values: "1x300 0x1 1x100"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/v1/locks/acquire", code="200"}
        values: "0+1500x100 _x2 0+1500x300"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/v1/locks/acquire", code="503"}
        values: "0+0x100 _x2 0+1x300"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/readyz", code="200"}
        values: "0+3x100 _x2 0+3x300"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/metrics", code="200"}
        values: "0+1x100 _x2 0+1x300"
      - series: lockstead_leader_changes_total{job="lockstead", cluster="main", instance="c:1"}
        values: "1x100 2x100 4x100 0+0x100"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="a:1"}
        values: "1x100 stale _x1 1x300"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="b:1"}
        values: "1x200 stale _x2 1x200"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="c:1"}
        values: "1x300 stale _x1 1x100"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="a:1"}
        values: "0x100 stale _x1 0x198 1x101"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="b:1"}
        values: "1x200 stale _x2 0x200"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="c:1"}
        values: "0x200 1x99 stale _x1 0x100"
      - series: lockstead_voters{job="lockstead", cluster="main", instance="a:1"}
        values: "3x400"
      - series: lockstead_voters{job="lockstead", cluster="main", instance="b:1"}
        values: "3x200 stale _x2 3x200"
      - series: lockstead_failures_tolerated{job="lockstead", cluster="main", instance="a:1"}
        values: "1x301 0x1 1x98"
      - series: lockstead_failures_tolerated{job="lockstead", cluster="main", instance="b:1"}
        values: "1x100 0x1 1x97 stale _x2 1x200"
      - series: lockstead_failures_tolerated{job="lockstead", cluster="main", instance="c:1"}
        values: "1x200 0x2 1x96 stale _x1 1x100"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="b:1", member="1"}
        values: "1x100 0x1 1x97 stale"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="c:1", member="2"}
        values: "_x201 0x2 1x96 stale"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="3"}
        values: "_x302 0 1x98"
      - series: lockstead_member_lag_entries{job="lockstead", cluster="main", instance="b:1", member="1"}
        values: "3x100 0+900x1 12x97 stale"
      - series: lockstead_locks_max{job="lockstead", cluster="main", instance="a:1"}
        values: "1000000x400"
      - series: lockstead_bytes_max{job="lockstead", cluster="main", instance="a:1"}
        values: "1073741824x400"
      - series: lockstead_live_bytes{job="lockstead", cluster="main", instance="b:1"}
        values: "500000x400"
      - series: lockstead_waiting{job="lockstead", cluster="main", instance="b:1"}
        values: "40x400"
      - series: lockstead_live_records{job="lockstead", cluster="main", instance="b:1"}
        values: "5000x400"
      - series: lockstead_tail_bytes{job="lockstead", cluster="main", instance="b:1"}
        values: "20000000+100000x400"
      - series: lockstead_disk_bytes{job="lockstead", cluster="main", instance="b:1"}
        values: "90000000+100000x400"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="main", instance="b:1"}
        values: "0+9000x400"
      - series: lockstead_commit_seconds_bucket{job="lockstead", cluster="main", instance="b:1", le="0.0064"}
        values: "0+8995x400"
      - series: lockstead_commit_seconds_bucket{job="lockstead", cluster="main", instance="b:1", le="+Inf"}
        values: "0+9000x400"
      - series: lockstead_log_sync_seconds_bucket{job="lockstead", cluster="main", instance="b:1", le="0.0032"}
        values: "0+8995x400"
      - series: lockstead_log_sync_seconds_bucket{job="lockstead", cluster="main", instance="b:1", le="+Inf"}
        values: "0+9000x400"
      - series: lockstead_refusals_total{job="lockstead", cluster="main", instance="b:1", code="limit_exceeded"}
        values: "7x400"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="b:1", limit="connections"}
        values: "0.09x400"
      - series: lockstead_expiries_total{job="lockstead", cluster="main", instance="b:1"}
        values: "0+10x400"
      - series: lockstead_grants_total{job="lockstead", cluster="main", instance="b:1"}
        values: "0+1500x400"
      - series: node_filesystem_avail_bytes{job="lockstead-hosts", cluster="main", instance="b:9100", mountpoint="/var"}
        values: "50000000000-1000000x400"
      - series: node_filesystem_size_bytes{job="lockstead-hosts", cluster="main", instance="b:9100", mountpoint="/var"}
        values: "100000000000x400"
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[100m])
        eval_time: 100m

  - name: one node of three is down
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x100"
      - series: up{job="lockstead", cluster="main", instance="b:1"}
        values: "1x100"
      - series: up{job="lockstead", cluster="main", instance="c:1"}
        values: "1x4 0x40 1x60"
      - series: up{job="lockstead", cluster="main", instance="learner:1", vote="no"}
        values: "1x100"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="a:1"}
        values: "1x100"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="b:1"}
        values: "0x100"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="c:1"}
        values: "0x4 stale _x40 0x60"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="learner:1", vote="no"}
        values: "0x100"
      - series: lockstead_voters{job="lockstead", cluster="main", instance="a:1"}
        values: "3x100"
      - series: lockstead_voters{job="lockstead", cluster="main", instance="b:1"}
        values: "3x100"
      - series: lockstead_failures_tolerated{job="lockstead", cluster="main", instance="a:1"}
        values: "1x4 0x40 1x60"
      # A follower knows of no failure.
      - series: lockstead_failures_tolerated{job="lockstead", cluster="main", instance="b:1"}
        values: "1x100"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="3"}
        values: "1x4 0x40 1x60"
      - series: lockstead_peer_info{job="lockstead", cluster="main", instance="a:1", peer="3", address="c:1"}
        values: "1x60"
      - series: lockstead_peer_info{job="lockstead", cluster="main", instance="a:1", peer="2", address="b:1"}
        values: "1x60"
      - series: lockstead_peer_info{job="lockstead", cluster="another", instance="a:1", peer="3", address="a:9"}
        values: "1x60"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="2"}
        values: "1x100"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m30s
        exp_samples:
          - {labels: '{alertname="LocksteadNodeDown"}', value: 1}
          - {labels: '{alertname="LocksteadMemberUnreachable"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="LocksteadNodeDown"}', value: 1}
          - {labels: '{alertname="LocksteadMemberUnreachable"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m30s
        exp_samples:
          - {labels: '{alertname="LocksteadNodeDown"}', value: 1}
          - {labels: '{alertname="LocksteadMemberUnreachable"}', value: 1}
          - {labels: '{alertname="LocksteadNoFailureTolerated"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
    alert_rule_test:
      - alertname: LocksteadNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "c:1"}
            exp_annotations:
              summary: Lockstead node c:1 of main does not answer
              runbook: docs/operations.md#nodes-that-do-not-answer
      - alertname: LocksteadNoFailureTolerated
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: main}
            exp_annotations:
              summary: "main: without one more of the Lockstead voters no lock is granted or renewed"
              runbook: docs/operations.md#nodes-that-do-not-answer
      - alertname: LocksteadMemberUnreachable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, member: "3"}
            exp_annotations:
              summary: "main: member 3 (c:1) does not answer the Lockstead leader"
              runbook: docs/operations.md#members-out-of-reach-or-behind

  - name: one node of five is down, which the cluster can bear
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="main", instance="b:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="main", instance="c:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="main", instance="d:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="main", instance="e:1"}
        values: "0x60"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: lockstead_voters{job="lockstead", cluster="main", instance="a:1"}
        values: "5x60"
      - series: lockstead_failures_tolerated{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="LocksteadNodeDown"}', value: 1}]

  - name: a single node cannot be at the edge, and a learner does not stand in for a voter
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="one", instance="a:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="three", instance="b:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="three", instance="c:1"}
        values: "0x60"
      - series: up{job="lockstead", cluster="three", instance="d:1"}
        values: "0x60"
      - series: up{job="lockstead", cluster="three", instance="e:1", vote="no"}
        values: "1x60"
      - series: lockstead_leading{job="lockstead", cluster="one", instance="a:1"}
        values: "1x60"
      - series: lockstead_voters{job="lockstead", cluster="one", instance="a:1"}
        values: "1x60"
      - series: lockstead_failures_tolerated{job="lockstead", cluster="one", instance="a:1"}
        values: "0x60"
      - series: lockstead_leading{job="lockstead", cluster="three", instance="b:1"}
        values: "0x60"
      - series: lockstead_voters{job="lockstead", cluster="three", instance="b:1"}
        values: "3x60"
      - series: lockstead_failures_tolerated{job="lockstead", cluster="three", instance="b:1"}
        values: "0x60"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30s
        exp_samples: [{labels: '{alertname="LocksteadQuorumLost", cluster="three"}', value: 1}]
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LocksteadNodeDown", cluster="three"}', value: 2}
          - {labels: '{alertname="LocksteadQuorumLost", cluster="three"}', value: 1}

  - name: half of four voters is no majority
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x40"
      - series: up{job="lockstead", cluster="main", instance="b:1"}
        values: "1x40"
      - series: up{job="lockstead", cluster="main", instance="c:1"}
        values: "0x40"
      - series: up{job="lockstead", cluster="main", instance="d:1"}
        values: "0x40"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="LocksteadQuorumLost"}', value: 1}]

  - name: of three nodes that run none leads; in one cluster for a moment only, in one the leader is not scraped
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="stands", instance="a:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="stands", instance="b:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="stands", instance="c:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="elects", instance="a:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="elects", instance="b:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="elects", instance="c:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="unseen", instance="a:1"}
        values: "0x60"
      - series: up{job="lockstead", cluster="unseen", instance="b:1"}
        values: "1x60"
      - series: up{job="lockstead", cluster="unseen", instance="c:1"}
        values: "1x60"
      - series: lockstead_leading{job="lockstead", cluster="stands", instance="a:1"}
        values: "1x7 0x20 1x32"
      - series: lockstead_leading{job="lockstead", cluster="stands", instance="b:1"}
        values: "0x60"
      - series: lockstead_leading{job="lockstead", cluster="stands", instance="c:1"}
        values: "0x60"
      - series: lockstead_ready{job="lockstead", cluster="stands", instance="a:1"}
        values: "1x7 0x20 1x32"
      - series: lockstead_ready{job="lockstead", cluster="stands", instance="b:1"}
        values: "1x60"
      - series: lockstead_ready{job="lockstead", cluster="stands", instance="c:1"}
        values: "1x60"
      - series: lockstead_leading{job="lockstead", cluster="elects", instance="a:1"}
        values: "1x7 0x51"
      - series: lockstead_leading{job="lockstead", cluster="elects", instance="b:1"}
        values: "0x8 1x50"
      - series: lockstead_leading{job="lockstead", cluster="elects", instance="c:1"}
        values: "0x60"
      - series: lockstead_leading{job="lockstead", cluster="unseen", instance="b:1"}
        values: "0x60"
      - series: lockstead_leading{job="lockstead", cluster="unseen", instance="c:1"}
        values: "0x60"
      - series: lockstead_ready{job="lockstead", cluster="unseen", instance="b:1"}
        values: "1x60"
      - series: lockstead_ready{job="lockstead", cluster="unseen", instance="c:1"}
        values: "1x60"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 2m15s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 2m30s
        exp_samples:
          - {labels: '{alertname="LocksteadNoLeader", cluster="stands"}', value: 1}
          - {labels: '{alertname="LocksteadNodeDown", cluster="unseen"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 10m
    alert_rule_test:
      - alertname: LocksteadNoLeader
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: stands}
            exp_annotations:
              summary: "stands: no Lockstead node leads; no lock is granted or renewed"
              runbook: docs/operations.md#locks-not-served

  - name: a member does not reach the leader, but Prometheus; a leader that was cut off has a successor that reaches all
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: lockstead_voters{job="lockstead", cluster="main", instance="a:1"}
        values: "5x60"
      - series: lockstead_failures_tolerated{job="lockstead", cluster="main", instance="a:1"}
        values: "2x7 1x53"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="4"}
        values: "1x7 0x20 1x32"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="1"}
        values: "1x60"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="5"}
        values: "1x7 0x1 1x8 0x1 1x41"
      - series: lockstead_leading{job="lockstead", cluster="cut-off", instance="a:1"}
        values: "1x7 0x52"
      - series: lockstead_leading{job="lockstead", cluster="cut-off", instance="b:1"}
        values: "0x7 1x52"
      - series: lockstead_member_reachable{job="lockstead", cluster="cut-off", instance="a:1", member="2"}
        values: "1x7 0x52"
      - series: lockstead_member_reachable{job="lockstead", cluster="cut-off", instance="b:1", member="2"}
        values: "_x8 1x52"
    promql_expr_test:
      - expr: count by (alertname, cluster, member) (ALERTS{alertstate="firing"})
        eval_time: 2m45s
      - expr: count by (alertname, cluster, member) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="LocksteadMemberUnreachable", cluster="main", member="4"}', value: 1}]
      - expr: count by (alertname, cluster, member) (ALERTS{alertstate="firing"})
        eval_time: 10m

  - name: one member's disk hangs, another catches up after a restart, and a third is silent
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x20"
      - series: lockstead_peer_healthy{job="lockstead", cluster="main", instance="a:1", peer="2", reason="disk"}
        values: "0x20"
      - series: lockstead_peer_healthy{job="lockstead", cluster="main", instance="a:1", peer="3", reason="catching_up"}
        values: "0x4 stale"
      - series: lockstead_peer_healthy{job="lockstead", cluster="main", instance="a:1", peer="4", reason="silent"}
        values: "0x20"
      - series: lockstead_peer_info{job="lockstead", cluster="main", instance="a:1", peer="2", address="b:1"}
        values: "1x20"
    alert_rule_test:
      - alertname: LocksteadMemberUnhealthy
        eval_time: 1m45s
      - alertname: LocksteadMemberUnhealthy
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, peer: "2", reason: disk}
            exp_annotations:
              summary: "main: Lockstead member 2 (b:1) is not healthy: disk"
              runbook: docs/operations.md#health

  - name: one member stays behind, another catches up, a third lacks a thousand entries, and a fourth is not reached
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: lockstead_member_lag_entries{job="lockstead", cluster="main", instance="a:1", member="2"}
        values: "20x7 1001x52"
      - series: lockstead_member_lag_entries{job="lockstead", cluster="main", instance="a:1", member="3"}
        values: "20x7 90000-5000x18 20x34"
      - series: lockstead_member_lag_entries{job="lockstead", cluster="main", instance="a:1", member="4"}
        values: "1000x60"
      - series: lockstead_member_lag_entries{job="lockstead", cluster="main", instance="a:1", member="5"}
        values: "0+5000x60"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="2"}
        values: "1x60"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="3"}
        values: "1x60"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="4"}
        values: "1x60"
      - series: lockstead_member_reachable{job="lockstead", cluster="main", instance="a:1", member="5"}
        values: "0x60"
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 6m45s
        exp_samples: [{labels: '{alertname="LocksteadMemberUnreachable", member="5"}', value: 1}]
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="LocksteadMemberUnreachable", member="5"}', value: 1}
          - {labels: '{alertname="LocksteadMemberLags", member="2"}', value: 1}
    alert_rule_test:
      - alertname: LocksteadMemberLags
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, member: "2"}
            exp_annotations:
              summary: "main: Lockstead member 2 is 1001 log entries behind"
              runbook: docs/operations.md#members-out-of-reach-or-behind

  - name: all pods of one cluster are gone for a while; another loses one pod, and a third replaces its only one
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="gone", instance="a:1"}
        values: "1x4 stale _x5 1x5"
      - series: up{job="lockstead", cluster="gone", instance="b:1"}
        values: "1x4 stale"
      - series: up{job="lockstead", cluster="smaller", instance="a:1"}
        values: "1x15"
      - series: up{job="lockstead", cluster="smaller", instance="b:1"}
        values: "1x4 stale"
      - series: up{job="lockstead", cluster="single", instance="a:1"}
        values: "1x4 stale 1x10"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 6m45s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="LocksteadClusterGone", cluster="gone"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 12m
    alert_rule_test:
      - alertname: LocksteadClusterGone
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: gone}
            exp_annotations:
              summary: "gone: all Lockstead nodes are gone from the targets of Prometheus"
              runbook: docs/operations.md#nodes-that-do-not-answer

  - name: nothing is scraped
    interval: 15s
    input_series:
      - series: up{job="something-else", instance="a:1"}
        values: "1x60"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m45s
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="LocksteadNotScraped"}', value: 1}]

  - name: a tenth of the requests ends in 503, then a hundredth
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/v1/locks/acquire", code="200"}
        values: "0+900x20 18000+990x40"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/v1/locks/renew", code="503"}
        values: "0+100x20 2000+10x40"
      # Neither counts.
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/v1/locks/acquire", code="409"}
        values: "0x60"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/readyz", code="200"}
        values: "0+100000x60"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m30s
        exp_samples: [{labels: '{alertname="LocksteadUnavailable"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
    alert_rule_test:
      - alertname: LocksteadUnavailable
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: main}
            exp_annotations:
              summary: "main: 10% of the requests for locks end in 503, or in LOADING at the Redis port"
              runbook: docs/operations.md#locks-not-served

  - name: a tenth of the Redis commands finds no leader, beside much more HTTP; then only clients err
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/v1/locks/acquire", code="200"}
        values: "0+100000x60"
      - series: lockstead_redis_commands_total{job="lockstead", cluster="main", instance="a:1", command="set", result="error"}
        values: "0+900x60"
      - series: lockstead_redis_commands_total{job="lockstead", cluster="main", instance="a:1", command="evalsha", result="unavailable"}
        values: "0+100x20 2000x40"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m30s
        exp_samples: [{labels: '{alertname="LocksteadUnavailable"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m

  - name: one node is not ready; another is again in between, a third is a learner
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="a:1"}
        values: "1x3 0x40 1x16"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="b:1"}
        values: "0x6 1x1 0x6 1x44"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="learner:1", vote="no"}
        values: "0x60"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m45s
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="LocksteadNotReady", instance="a:1"}', value: 1}]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 12m
    alert_rule_test:
      - alertname: LocksteadNotReady
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "a:1"}
            exp_annotations:
              summary: "Lockstead node a:1 of main runs but is not ready"
              runbook: docs/operations.md#locks-not-served

  - name: one cluster was restored and grants nothing for ten minutes; in another an operator ends that at once
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="waits", instance="a:1"}
        values: "1x60"
      - series: lockstead_leading{job="lockstead", cluster="waits", instance="a:1"}
        values: "1x60"
      - series: lockstead_hold_off_seconds{job="lockstead", cluster="waits", instance="a:1"}
        values: "600-15x40 0x20"
      - series: lockstead_leading{job="lockstead", cluster="ended", instance="b:1"}
        values: "1x60"
      - series: lockstead_hold_off_seconds{job="lockstead", cluster="ended", instance="b:1"}
        values: "600-15x2 0x58"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 45s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{alertname="LocksteadHoldOff", cluster="waits"}', value: 1}]
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10m
    alert_rule_test:
      - alertname: LocksteadHoldOff
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: waits}
            exp_annotations:
              summary: "waits: no lock is granted for another 5m 0s, after a restore"
              runbook: docs/operations.md#no-locks-after-a-restore

  - name: locks are held and nothing is committed; in another cluster ticks go on; in a third no lock is held
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="stands", instance="a:1"}
        values: "1x60"
      - series: lockstead_live_records{job="lockstead", cluster="stands", instance="a:1"}
        values: "3x60"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="stands", instance="a:1"}
        values: "0+60x8 480x52"
      - series: lockstead_live_records{job="lockstead", cluster="ticks", instance="b:1"}
        values: "3x60"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="ticks", instance="b:1"}
        values: "0+60x60"
      - series: lockstead_live_records{job="lockstead", cluster="idle", instance="c:1"}
        values: "0x60"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="idle", instance="c:1"}
        values: "60x60"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 3m45s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 4m30s
        exp_samples: [{labels: '{alertname="LocksteadClockStands", cluster="stands"}', value: 1}]
    alert_rule_test:
      - alertname: LocksteadClockStands
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: stands}
            exp_annotations:
              summary: "stands: 3 locks are held, and nothing is committed: lock timers are paused"
              runbook: docs/operations.md#locks-not-served

  - name: one node starts again three times in half an hour, another twice
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x200"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="a:1", route="/metrics", code="200"}
        values: "500+1x20 1+1x20 1+1x20 1+1x140"
      - series: lockstead_http_requests_total{job="lockstead", cluster="main", instance="b:1", route="/metrics", code="200"}
        values: "500+1x20 1+1x20 1+1x160"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 16m30s
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{alertname="LocksteadRestarting", instance="a:1"}', value: 1}]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 50m
    alert_rule_test:
      - alertname: LocksteadRestarting
        eval_time: 20m
        exp_alerts:
          - exp_labels:
              {severity: warning, job: lockstead, cluster: main, instance: "a:1", route: /metrics, code: "200"}
            exp_annotations:
              summary: Lockstead node a:1 of main was started 3 times in 30 minutes
              runbook: docs/operations.md#restarts-and-changes-of-leader

  - name: the leader changes every four minutes; in another cluster every twelve
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="often", instance="a:1"}
        values: "1x120"
      - series: lockstead_leader_changes_total{job="lockstead", cluster="often", instance="a:1"}
        values: "0+0.25x120"
      - series: lockstead_leader_changes_total{job="lockstead", cluster="seldom", instance="b:1"}
        values: "0+0.08x120"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 33m
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 34m
        exp_samples: [{labels: '{alertname="LocksteadLeaderChanges", cluster="often"}', value: 1}]

  - name: commits and syncs are slow for a quarter of an hour
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x120"
      - series: lockstead_commit_seconds_bucket{job="lockstead", cluster="main", instance="a:1", le="0.8192"}
        values: "0+900x60 54000+1000x60"
      - series: lockstead_commit_seconds_bucket{job="lockstead", cluster="main", instance="a:1", le="1.6384"}
        values: "0+1000x120"
      - series: lockstead_commit_seconds_bucket{job="lockstead", cluster="main", instance="a:1", le="+Inf"}
        values: "0+1000x120"
      - series: lockstead_commit_seconds_bucket{job="lockstead", cluster="main", instance="a:1", le="0.0064"}
        values: "0+800x60 48000+999x60"
      - series: lockstead_log_sync_seconds_bucket{job="lockstead", cluster="main", instance="a:1", le="0.0032"}
        values: "0+800x60 48000+999x60"
      - series: lockstead_log_sync_seconds_bucket{job="lockstead", cluster="main", instance="a:1", le="0.4096"}
        values: "0+1000x120"
      - series: lockstead_log_sync_seconds_bucket{job="lockstead", cluster="main", instance="a:1", le="+Inf"}
        values: "0+1000x120"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="LocksteadCommitSlow"}', value: 1}
          - {labels: '{alertname="LocksteadSyncSlow"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
    alert_rule_test:
      - alertname: LocksteadCommitSlow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main}
            exp_annotations:
              summary: "main: p99 commit latency is 1.556s"
              runbook: docs/operations.md#slow-disk-or-network
      - alertname: LocksteadSyncSlow
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, instance: "a:1"}
            exp_annotations:
              summary: "a:1 of main: p99 log sync latency is 389.3ms"
              runbook: docs/operations.md#slow-disk-or-network

  - name: one node finds another cluster, two nodes lead for good, and two for a moment; each label has its own leader
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="found", instance="a:1"}
        values: "1x40"
      - series: lockstead_leading{job="lockstead", cluster="found", instance="a:1"}
        values: "1x40"
      - series: lockstead_other_clusters{job="lockstead", cluster="found", instance="a:1"}
        values: "0x7 2x32"
      - series: lockstead_leading{job="lockstead", cluster="twice", instance="b:1"}
        values: "1x40"
      - series: lockstead_leading{job="lockstead", cluster="twice", instance="c:1"}
        values: "0x7 1x32"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="d:1"}
        values: "1x9 0x30"
      - series: lockstead_leading{job="lockstead", cluster="main", instance="e:1"}
        values: "0x8 1x31"
      - series: lockstead_other_clusters{job="lockstead", cluster="main", instance="e:1"}
        values: "0x40"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 2m45s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 3m15s
        exp_samples:
          - {labels: '{alertname="LocksteadSeparateClusters", cluster="found"}', value: 1}
          - {labels: '{alertname="LocksteadSeparateClusters", cluster="twice"}', value: 1}
    alert_rule_test:
      - alertname: LocksteadSeparateClusters
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: found}
            exp_annotations:
              summary: "found: the Lockstead nodes belong to separate clusters, which can grant the same lock"
              runbook: docs/operations.md#separate-clusters
          - exp_labels: {severity: critical, cluster: twice}
            exp_annotations:
              summary: "twice: the Lockstead nodes belong to separate clusters, which can grant the same lock"
              runbook: docs/operations.md#separate-clusters

  - name: one disk fills within a day, one has stopped its node, one has weeks left, and one is new
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x120"
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="fills:1"}
        values: "50000000000-50000000x120"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="fills:1"}
        values: "100000000000x120"
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="full:1"}
        values: "4000000000x10 stale"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="full:1"}
        values: "100000000000x10 stale"
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="grows:1"}
        values: "50000000000-1000000x120"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="grows:1"}
        values: "100000000000x120"
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="new:1"}
        values: "2000000000-10000000x15 1850000000x100"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="new:1"}
        values: "2000000000x120"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 14m
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LocksteadDiskFullSoon", instance="fills:1"}', value: 1}
          - {labels: '{alertname="LocksteadDiskFullSoon", instance="full:1"}', value: 1}
    alert_rule_test:
      - alertname: LocksteadDiskFullSoon
        eval_time: 100m
        exp_alerts:
          - exp_labels: {severity: critical, job: lockstead, cluster: main, instance: "fills:1"}
            exp_annotations:
              summary: "fills:1 of main: the disk is nearly full, or will be full within a day (45% free)"
              runbook: docs/operations.md#full-disk

  - name: one log is not shortened; another is as long, of a hundred thousand locks
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x60"
      - series: lockstead_tail_bytes{job="lockstead", cluster="main", instance="a:1"}
        values: "60000000x5 600000000x55"
      - series: lockstead_live_records{job="lockstead", cluster="main", instance="a:1"}
        values: "50x60"
      - series: lockstead_tail_bytes{job="lockstead", cluster="main", instance="b:1"}
        values: "600000000x60"
      - series: lockstead_live_records{job="lockstead", cluster="main", instance="b:1"}
        values: "100000x60"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="main", instance="b:1"}
        values: "0+6000x60"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples: [{labels: '{alertname="LocksteadLogLong", instance="a:1"}', value: 1}]
    alert_rule_test:
      - alertname: LocksteadLogLong
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "a:1"}
            exp_annotations:
              summary: "The log of a:1 of main is not shortened: 572.2MiB"
              runbook: docs/operations.md#full-disk

  # These cases share a group, because each of its hours takes a second.
  - name: one node's data doubled in six hours, another's is small, a third's grows slowly; disks fill, or get one write
    interval: 4m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x170"
      - series: lockstead_disk_bytes{job="lockstead", cluster="main", instance="a:1"}
        values: "1000000000+40000000x170"
      - series: lockstead_disk_bytes{job="lockstead", cluster="main", instance="small:1"}
        values: "1000000+300000x170"
      - series: lockstead_disk_bytes{job="lockstead", cluster="main", instance="slow:1"}
        values: "5000000000+10000000x170"
      # One large write after six hours, on a disk that has weeks left.
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="step:1"}
        values: "80000-4x89 30000-4x80"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="step:1"}
        values: "100000x170"
      # The same, soon after the first scrape.
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="young:1"}
        values: "80000x5 30000x164"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="young:1"}
        values: "100000x170"
      # From the sixth hour on, it fills within 200 minutes.
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="fast:1"}
        values: "50000x89 50000-1000x49 1000x30"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="fast:1"}
        values: "100000x170"
      # From the fifth hour on, it fills in hourly steps, within 17 hours.
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="hourly:1"}
        values: "50000x74 47000x14 44000x14 41000x14 38000x14 35000x14 32000x14 29000x14"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="hourly:1"}
        values: "100000x170"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", instance!~"fast:1|hourly:1"})
        eval_time: 6h45m
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", instance!~"fast:1|hourly:1"})
        eval_time: 7h15m
        exp_samples: [{labels: '{alertname="LocksteadDiskGrows", instance="a:1"}', value: 1}]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", instance!~"fast:1|hourly:1"})
        eval_time: 11h
      # The whole hours for which each disk has paged by then: `fast` began well before it was full.
      - expr: |
          floor(sum by (instance) (count_over_time(ALERTS{alertname="LocksteadDiskFullSoon", alertstate="firing"}[11h:1m])) / 60)
        eval_time: 11h
        exp_samples:
          - {labels: '{instance="fast:1"}', value: 3}
          - {labels: '{instance="hourly:1"}', value: 1}

  - name: three clusters hold more than four fifths of the locks or bytes that they may, one just as many
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="many", instance="a:1"}
        values: "1x60"
      - series: lockstead_live_records{job="lockstead", cluster="many", instance="a:1"}
        values: "800001x60"
      - series: lockstead_locks_max{job="lockstead", cluster="many", instance="a:1"}
        values: "1000000x60"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="many", instance="a:1"}
        values: "0+6000x60"
      - series: lockstead_live_records{job="lockstead", cluster="small", instance="b:1"}
        values: "85x60"
      - series: lockstead_locks_max{job="lockstead", cluster="small", instance="b:1"}
        values: "100x60"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="small", instance="b:1"}
        values: "0+6000x60"
      - series: lockstead_live_records{job="lockstead", cluster="large", instance="d:1"}
        values: "10x60"
      - series: lockstead_locks_max{job="lockstead", cluster="large", instance="d:1"}
        values: "100x60"
      - series: lockstead_live_bytes{job="lockstead", cluster="large", instance="d:1"}
        values: "90000x60"
      - series: lockstead_bytes_max{job="lockstead", cluster="large", instance="d:1"}
        values: "100000x60"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="large", instance="d:1"}
        values: "0+6000x60"
      - series: lockstead_live_records{job="lockstead", cluster="few", instance="c:1"}
        values: "800000x60"
      - series: lockstead_locks_max{job="lockstead", cluster="few", instance="c:1"}
        values: "1000000x60"
      - series: lockstead_commit_seconds_count{job="lockstead", cluster="few", instance="c:1"}
        values: "0+6000x60"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 4m45s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="LocksteadLocksNearMax", cluster="many"}', value: 1}
          - {labels: '{alertname="LocksteadLocksNearMax", cluster="small"}', value: 1}
          - {labels: '{alertname="LocksteadLocksNearMax", cluster="large"}', value: 1}
    alert_rule_test:
      - alertname: LocksteadLocksNearMax
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: many}
            exp_annotations:
              summary: "many: 80% of locks_max or bytes_max is in use; at 100% new locks are refused"
              runbook: docs/operations.md#limits
          - exp_labels: {severity: warning, cluster: small}
            exp_annotations:
              summary: "small: 85% of locks_max or bytes_max is in use; at 100% new locks are refused"
              runbook: docs/operations.md#limits
          - exp_labels: {severity: warning, cluster: large}
            exp_annotations:
              summary: "large: 90% of locks_max or bytes_max is in use; at 100% new locks are refused"
              runbook: docs/operations.md#limits

  - name: the limit of locks is met, then no longer
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x80"
      - series: lockstead_refusals_total{job="lockstead", cluster="main", instance="a:1", code="limit_exceeded"}
        values: "0x8 1+5x12 61x60"
      - series: lockstead_refusals_total{job="lockstead", cluster="main", instance="a:1", code="held"}
        values: "0+1000x80"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="LocksteadLocksMaxReached"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m

  - name: one node is near its limit of connections
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x30"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="a:1", limit="connections"}
        values: "0.8x10"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="b:1", limit="connections"}
        values: "0.79x10"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m45s
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="LocksteadConnectionsNearMax", instance="a:1"}', value: 1}
    alert_rule_test:
      - alertname: LocksteadConnectionsNearMax
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "a:1"}
            exp_annotations:
              summary: "Lockstead node a:1 of main is at 80% of its limit of connections"
              runbook: docs/operations.md#limits

  - name: a limit of the cluster has one alert, any other names its node, and locks and bytes get no second alert
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x30"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="a:1", limit="jobs"}
        values: "0.8x6 0.5"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="b:1", limit="jobs"}
        values: "0.8x6 0.5"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="a:1", limit="keys"}
        values: "0.79x7"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="a:1", limit="memory"}
        values: "0.8x6 0.5"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="b:1", limit="memory"}
        values: "0.79x7"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="a:1", limit="something_new"}
        values: "1x6 0.5"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="a:1", limit="locks"}
        values: "0.9x7"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="a:1", limit="bytes"}
        values: "0.9x7"
    promql_expr_test:
      - expr: count by (alertname, limit) (ALERTS{alertstate="firing"})
        eval_time: 4m45s
      - expr: count by (alertname, limit) (ALERTS{alertstate="firing"})
        eval_time: 7m
    alert_rule_test:
      - alertname: LocksteadLimitNear
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, limit: jobs}
            exp_annotations:
              summary: "main: 80% of the limit on jobs is in use"
              runbook: docs/operations.md#limits
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "a:1", limit: memory}
            exp_annotations:
              summary: "a:1 of main: 80% of the limit on memory is in use"
              runbook: docs/operations.md#limits
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "a:1", limit: something_new}
            exp_annotations:
              summary: "a:1 of main: 100% of the limit on something_new is in use"
              runbook: docs/operations.md#limits

  - name: the warning about a disk gives way to the critical alert, but only on that node
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x30"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="a:1", limit="disk"}
        values: "0.97x20"
      - series: lockstead_limit_used_ratio{job="lockstead", cluster="main", instance="b:1", limit="disk"}
        values: "0.8x20"
      - series: lockstead_disk_free_bytes{job="lockstead", cluster="main", instance="a:1"}
        values: "3x20"
      - series: lockstead_disk_capacity_bytes{job="lockstead", cluster="main", instance="a:1"}
        values: "100x20"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="LocksteadLimitNear", instance="a:1"}', value: 1}
          - {labels: '{alertname="LocksteadLimitNear", instance="b:1"}', value: 1}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="LocksteadDiskFullSoon", instance="a:1"}', value: 1}
          - {labels: '{alertname="LocksteadLimitNear", instance="b:1"}', value: 1}

  - name: one node is overloaded for long, one has short peaks, and the waiting room of a third fills up
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x100"
      - series: lockstead_queue_delay_seconds{job="lockstead", cluster="main", instance="a:1"}
        values: "0x20 0.3x10 0.05 0.3x20 0x50"
      - series: lockstead_queue_delay_seconds{job="lockstead", cluster="main", instance="b:1"}
        values: "0x20 2x6 0x20 2x6 0x50"
      - series: lockstead_waiting_room_used_ratio{job="lockstead", cluster="main", instance="c:1"}
        values: "0.79x30 0.8x20 0.5x50"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 9m
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="LocksteadOverloaded", instance="a:1"}', value: 1}
          - {labels: '{alertname="LocksteadWaitingRoomFull", instance="c:1"}', value: 1}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m

  - name: renewals near the limit of one leader, and of another only for a moment
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x40"
      - series: lockstead_renewal_load_ratio{job="lockstead", cluster="main", instance="a:1"}
        values: "0.69x10 0.7x10 0.3x20"
      - series: lockstead_renewal_load_ratio{job="lockstead", cluster="main", instance="b:1"}
        values: "0.3x13 1x2 0.3x25"
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m30s
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{alertname="LocksteadRenewalsNearLimit", instance="a:1"}', value: 1}]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m

  - name: many wait in one cluster, a thousand in another, and only standbys in a third
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="many", instance="a:1"}
        values: "1x60"
      - series: lockstead_waiting{job="lockstead", cluster="many", instance="a:1"}
        values: "1001x60"
      - series: lockstead_waiting{job="lockstead", cluster="few", instance="b:1"}
        values: "1000x60"
      - series: lockstead_longest_wait_seconds{job="lockstead", cluster="many", instance="a:1"}
        values: "2x60"
      - series: lockstead_longest_wait_seconds{job="lockstead", cluster="many", instance="follower:1"}
        values: "0x60"
      - series: lockstead_waiting{job="lockstead", cluster="standbys", instance="c:1"}
        values: "2000x60"
      - series: lockstead_longest_wait_seconds{job="lockstead", cluster="standbys", instance="c:1"}
        values: "0x60"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 9m45s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="LocksteadManyWaiters", cluster="many"}', value: 1}]

  - name: somebody waits for more than an hour in one cluster
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x20"
      - series: lockstead_longest_wait_seconds{job="lockstead", cluster="main", instance="a:1"}
        values: "3590+15x20"
      - series: lockstead_longest_wait_seconds{job="lockstead", cluster="short", instance="b:1"}
        values: "3600x20"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 1m
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 1m15s
        exp_samples: [{labels: '{alertname="LocksteadLongWait", cluster="main"}', value: 1}]

  - name: a fifth of the grants expires in one cluster, a twentieth in another
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="many", instance="a:1"}
        values: "1x100"
      - series: lockstead_expiries_total{job="lockstead", cluster="many", instance="a:1"}
        values: "0+20x100"
      - series: lockstead_grants_total{job="lockstead", cluster="many", instance="a:1"}
        values: "0+100x100"
      - series: lockstead_expiries_total{job="lockstead", cluster="few", instance="b:1"}
        values: "0+5x100"
      - series: lockstead_grants_total{job="lockstead", cluster="few", instance="b:1"}
        values: "0+100x100"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m30s
        exp_samples: [{labels: '{alertname="LocksteadHoldsExpire", cluster="many"}', value: 1}]

  - name: a certificate that lasts an hour is renewed late, and a CA that lasts a week is fine
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x70"
      - series: lockstead_certificate_expiry_timestamp_seconds{job="lockstead", cluster="main", instance="a:1", of="node"}
        values: "3600x55 6900x14"
      - series: lockstead_expires_soon{job="lockstead", cluster="main", instance="a:1", of="node"}
        values: "0x47 1x7 0x14"
      - series: lockstead_certificate_expiry_timestamp_seconds{job="lockstead", cluster="main", instance="a:1", of="ca"}
        values: "604800x70"
      - series: lockstead_expires_soon{job="lockstead", cluster="main", instance="a:1", of="ca"}
        values: "0x70"
    promql_expr_test:
      - expr: count by (alertname, of) (ALERTS{alertstate="firing"})
        eval_time: 52m
      - expr: count by (alertname, of) (ALERTS{alertstate="firing"})
        eval_time: 53m
        exp_samples:
          - {labels: '{alertname="LocksteadCertificateExpires", of="node"}', value: 1}
      - expr: count by (alertname, of) (ALERTS{alertstate="firing"})
        eval_time: 65m
    alert_rule_test:
      - alertname: LocksteadCertificateExpires
        eval_time: 53m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "a:1", of: node}
            exp_annotations:
              summary: "a:1 of main: a certificate (node) expires in 7m 0s"
              runbook: docs/operations.md#certificates-that-expire

  - name: two API keys expire soon, until they are revoked
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x30"
      - series: lockstead_expires_soon{job="lockstead", cluster="main", instance="a:1", of="key"}
        values: "0 2x6 0"
      - series: lockstead_expires_soon{job="lockstead", cluster="main", instance="b:1", of="key"}
        values: "0 2x6 0"
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 5m45s
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="LocksteadKeyExpires", cluster="main"}', value: 1}
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 8m
    alert_rule_test:
      - alertname: LocksteadKeyExpires
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main}
            exp_annotations:
              summary: "main: API keys that expire soon: 2"
              runbook: docs/operations.md#api-keys-that-expire

  - name: one issuer is down for half an hour, one was never reached, and one is reached soon after the start
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x35"
      - series: lockstead_issuer_keys_age_seconds{job="lockstead", cluster="main", instance="a:1", issuer="down"}
        values: "0+60x30 0+60x4"
      - series: lockstead_issuer_keys_age_seconds{job="lockstead", cluster="main", instance="a:1", issuer="never"}
        values: "Inf Inf Inf Inf Inf"
      - series: lockstead_issuer_keys_age_seconds{job="lockstead", cluster="main", instance="a:1", issuer="soon"}
        values: "Inf 0+60x4 0+60x4"
    promql_expr_test:
      - expr: count by (alertname, issuer) (ALERTS{alertstate="firing"})
        eval_time: 45s
      - expr: count by (alertname, issuer) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{alertname="LocksteadIssuerKeysStale", issuer="never"}', value: 1}]
      - expr: count by (alertname, issuer) (ALERTS{alertstate="firing"})
        eval_time: 16m45s
      - expr: count by (alertname, issuer) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{alertname="LocksteadIssuerKeysStale", issuer="down"}', value: 1}]
      - expr: count by (alertname, issuer) (ALERTS{alertstate="firing"})
        eval_time: 31m
    alert_rule_test:
      - alertname: LocksteadIssuerKeysStale
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "a:1", issuer: down}
            exp_annotations:
              summary: "a:1 of main can't load the signing keys of the issuer down"
              runbook: docs/operations.md#signing-keys-that-cant-be-loaded

  - name: a public certificate whose successor is refused
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x200"
      - series: lockstead_certificate_expiry_timestamp_seconds{job="lockstead", cluster="main", instance="a:1", of="public"}
        values: "867600x200"
      - series: lockstead_expires_soon{job="lockstead", cluster="main", instance="a:1", of="public"}
        values: "0x60 1x140"
      - series: lockstead_certificates_refused{job="lockstead", cluster="main", instance="a:1"}
        values: "0x100 1x100"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h5m
      - expr: ALERTS{alertname="LocksteadCertificatesRefused", alertstate="firing"}
        eval_time: 1h44m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h2m
        exp_samples:
          - {labels: '{alertname="LocksteadCertificateExpires"}', value: 1}
          - {labels: '{alertname="LocksteadCertificatesRefused"}', value: 1}

  - name: one member is far away, and the clock of another is behind
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x20"
      - series: lockstead_peer_round_trip_seconds{job="lockstead", cluster="main", instance="a:1", peer="2"}
        values: "0.25+0x20"
      - series: lockstead_peer_round_trip_seconds{job="lockstead", cluster="main", instance="a:1", peer="3"}
        values: "0.15+0x20"
      - series: lockstead_peer_clock_skew_seconds{job="lockstead", cluster="main", instance="a:1", peer="2"}
        values: "2+0x20"
      - series: lockstead_peer_clock_skew_seconds{job="lockstead", cluster="main", instance="a:1", peer="3"}
        values: "-60+0x20"
      - series: lockstead_peer_info{job="lockstead", cluster="main", instance="a:1", peer="2", address="b:1"}
        values: "1x20"
      - series: lockstead_peer_info{job="lockstead", cluster="main", instance="a:1", peer="3", address="c:1"}
        values: "1x20"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="LocksteadRoundTripSlow", peer="2"}', value: 1}
          - {labels: '{alertname="LocksteadClockSkew", peer="3"}', value: 1}
    alert_rule_test:
      - alertname: LocksteadRoundTripSlow
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: lockstead, cluster: main, instance: "a:1", peer: "2"}
            exp_annotations:
              summary: "a:1 of main: a round trip to member 2 (b:1) takes 250ms"
              runbook: docs/operations.md#slow-disk-or-network
      - alertname: LocksteadClockSkew
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, peer: "3"}
            exp_annotations:
              summary: "main: the wall clock of Lockstead member 3 (c:1) is off by 1m 0s"
              runbook: docs/operations.md#a-wrong-wall-clock

  - name: two jobs are overdue until they succeed, and a node that is not ready does not count
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x30"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="a:1"}
        values: "1x30"
      - series: lockstead_jobs_overdue{job="lockstead", cluster="main", instance="a:1"}
        values: "0x9 2x9 0x10"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="d:1", vote="no"}
        values: "0x30"
      - series: lockstead_jobs_overdue{job="lockstead", cluster="main", instance="d:1", vote="no"}
        values: "7x30"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 14m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{alertname="LocksteadJobsOverdue"}', value: 1}]
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m
    alert_rule_test:
      - alertname: LocksteadJobsOverdue
        eval_time: 16m
        exp_alerts:
          - exp_labels: {cluster: main, severity: warning}
            exp_annotations:
              summary: "main: scheduled jobs that have not succeeded in time: 2"
              runbook: docs/operations.md#scheduled-jobs-that-are-overdue

  - name: each overdue job that the metrics name has an alert of its own, and the others share one
    interval: 1m
    input_series:
      - series: lockstead_ready{job="lockstead", cluster="main", instance="a:1"}
        values: "1x30"
      - series: lockstead_jobs_overdue{job="lockstead", cluster="main", instance="a:1"}
        values: "1x9 3x20"
      - series: lockstead_job_overdue{job="lockstead", cluster="main", instance="a:1", name="jobs/late"}
        values: "1x30"
      - series: lockstead_job_overdue{job="lockstead", cluster="main", instance="a:1", name="jobs/fine"}
        values: "0x30"
    alert_rule_test:
      - alertname: LocksteadJobsOverdue
        eval_time: 8m
        exp_alerts:
          - &named
            exp_labels: {cluster: main, name: jobs/late, severity: warning}
            exp_annotations:
              summary: 'main: the scheduled job "jobs/late" has not succeeded in time'
              runbook: docs/operations.md#scheduled-jobs-that-are-overdue
      - alertname: LocksteadJobsOverdue
        eval_time: 16m
        exp_alerts:
          - *named
          - exp_labels: {cluster: main, severity: warning}
            exp_annotations:
              summary: "main: scheduled jobs that have not succeeded in time: 2"
              runbook: docs/operations.md#scheduled-jobs-that-are-overdue

  - name: a failed job has one alert at once, also when it is overdue; those without a name share one
    interval: 1m
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x20"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="a:1"}
        values: "1x20"
      - series: lockstead_jobs_failed{job="lockstead", cluster="main", instance="a:1"}
        values: "0 1 3 1x7 0x9"
      - series: lockstead_job_failed{job="lockstead", cluster="main", instance="a:1", name="jobs/bad"}
        values: "0 1x9 0x9"
      - series: lockstead_job_failed{job="lockstead", cluster="main", instance="a:1", name="jobs/fine"}
        values: "0x20"
      - series: lockstead_job_overdue{job="lockstead", cluster="main", instance="a:1", name="jobs/bad"}
        values: "0x3 1x6 0x9"
      - series: lockstead_ready{job="lockstead", cluster="main", instance="b:1"}
        values: "1x20"
      - series: lockstead_jobs_failed{job="lockstead", cluster="main", instance="b:1"}
        values: "0 1 3 1x7 0x9"
      - series: lockstead_job_failed{job="lockstead", cluster="main", instance="b:1", name="jobs/bad"}
        values: "0 1x9 0x9"
      # A node that is cut off, and one with --job-metrics off.
      - series: lockstead_ready{job="lockstead", cluster="main", instance="c:1", vote="no"}
        values: "0x20"
      - series: lockstead_jobs_failed{job="lockstead", cluster="main", instance="c:1", vote="no"}
        values: "7x20"
      - series: lockstead_ready{job="lockstead", cluster="secret", instance="d:1"}
        values: "1x20"
      - series: lockstead_jobs_failed{job="lockstead", cluster="secret", instance="d:1"}
        values: "0 0 4 0x17"
    promql_expr_test:
      - expr: ALERTS
        eval_time: 45s
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="LocksteadJobsFailed", name="jobs/bad"}', value: 1}
          - {labels: '{alertname="LocksteadJobsOverdue", name="jobs/bad"}', value: 1}
      - expr: ALERTS
        eval_time: 11m
    alert_rule_test:
      - alertname: LocksteadJobsFailed
        eval_time: 1m
        exp_alerts:
          - &failed
            exp_labels: {cluster: main, name: jobs/bad, severity: warning}
            exp_annotations:
              summary: 'main: the scheduled job "jobs/bad" has failed'
              runbook: docs/operations.md#scheduled-jobs-that-are-overdue
      - alertname: LocksteadJobsFailed
        eval_time: 2m
        exp_alerts:
          - *failed
          - exp_labels: {cluster: main, severity: warning}
            exp_annotations:
              summary: "main: scheduled jobs that have failed: 2"
              runbook: docs/operations.md#scheduled-jobs-that-are-overdue
          - exp_labels: {cluster: secret, severity: warning}
            exp_annotations:
              summary: "secret: scheduled jobs that have failed: 4"
              runbook: docs/operations.md#scheduled-jobs-that-are-overdue

  - name: a possible deadlock lasts in one cluster, and ends by itself in another
    interval: 15s
    input_series:
      - series: up{job="lockstead", cluster="main", instance="a:1"}
        values: "1x10"
      - series: lockstead_possible_deadlocks{job="lockstead", cluster="main", instance="a:1"}
        values: "1x2 0x7"
      - series: lockstead_possible_deadlocks{job="lockstead", cluster="main", instance="b:1"}
        values: "0x2 1x7"
      - series: lockstead_possible_deadlocks{job="lockstead", cluster="brief", instance="c:1"}
        values: "1x3 0x6"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 45s
    alert_rule_test:
      - alertname: LocksteadPossibleDeadlock
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: main, severity: warning}
            exp_annotations:
              summary: "main: programs seem to wait for each other's locks; possible deadlocks: 1"
              runbook: docs/operations.md#possible-deadlocks

  - name: one check of a grant fails
    interval: 15s
    input_series:
      - series: lockstead_failed_checks_total{job="lockstead", cluster="main", instance="a:1"}
        values: "0x2 1x9"
      - series: lockstead_failed_checks_total{job="lockstead", cluster="sound", instance="b:1"}
        values: "0x12"
    alert_rule_test:
      - alertname: LocksteadFailedCheck
        eval_time: 2m
        exp_alerts:
          - exp_labels: {cluster: main, severity: critical}
            exp_annotations:
              summary: "main: the leader has refused a wrong grant or renewal of its own; this is a bug"
              runbook: docs/operations.md#a-failed-check
