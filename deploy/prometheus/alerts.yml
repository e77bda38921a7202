# Alerts on a cluster of Lockstead. They need the labels of scrape.yml: job="lockstead" and `cluster`.
#
# severity: critical = locks are not served or not safe, or the next fault stops them: wake somebody;
#           warning  = something is wrong that the cluster still bears: look at it today;
#           info     = depends on what the locks are used for: keep, change or drop it.
# runbook:  what it means and what to do.
#
# A summary that names a member looks its address up in lockstead_peer_info. So the alert itself needs no join, and
# also fires for nodes that lack that metric.
#
# The alert on possible deadlocks is off unless you also load deadlock-alert.yml.
#
# The thresholds fit the default timing. It is made for round trips up to 200 ms and syncs up to 300 ms. On a fast
# network with fast disks, lower those of the three alerts that end in Slow. For commits and syncs, choose the
# bound of a bucket (a value of `le`). With any other threshold, the alert can fire too early or too late.

groups:
  - name: lockstead-quorum
    rules:
      - alert: LocksteadNodeDown
        expr: up{job="lockstead"} == 0
        # Longer than a restart, with its log read.
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Lockstead node {{ $labels.instance }} of {{ $labels.cluster }} does not answer"
          runbook: docs/operations.md#nodes-that-do-not-answer

      - alert: LocksteadNoFailureTolerated
        # Of three or more voters the leader reaches only just a majority. One and two never tolerate a failure.
        expr: |
          max by (cluster) (
            lockstead_failures_tolerated{job="lockstead"} == 0
            and lockstead_voters{job="lockstead"} > 2
            and lockstead_leading{job="lockstead"} == 1
          )
        # Longer than one step of a rolling restart.
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: without one more of the Lockstead voters no lock is granted or renewed"
          runbook: docs/operations.md#nodes-that-do-not-answer

      - alert: LocksteadQuorumLost
        expr: |
          sum by (cluster) (up{job="lockstead", vote!="no"}) * 2
            <= count by (cluster) (up{job="lockstead", vote!="no"})
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: no quorum of the Lockstead voters answers; no lock is granted or renewed"
          runbook: docs/operations.md#nodes-that-do-not-answer

      - alert: LocksteadClusterGone
        # Service discovery drops the target of a pod that is deleted or pending, so no `up` is left to be 0.
        # The alert ends after three days, even if the cluster is still gone. That outlasts a weekend.
        # A cluster that is retired, renamed or scaled to 0 on purpose looks the same: silence the alert for it.
        expr: |
          max by (cluster) (max_over_time(up{job="lockstead"}[3d])) == 1
          unless count by (cluster) (up{job="lockstead"})
        # Longer than Prometheus needs to find its targets after a start.
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: all Lockstead nodes are gone from the targets of Prometheus"
          runbook: docs/operations.md#nodes-that-do-not-answer

      - alert: LocksteadNoLeader
        # A majority runs, and none of it leads. If there are nodes that Prometheus does not reach, one of them may
        # lead: those that follow it are ready. An election is over within seconds.
        expr: |
          sum by (cluster) (lockstead_leading{job="lockstead"}) == 0
          and sum by (cluster) (up{job="lockstead", vote!="no"}) * 2
            > count by (cluster) (up{job="lockstead", vote!="no"})
          unless (
            min by (cluster) (up{job="lockstead"}) == 0
            and max by (cluster) (lockstead_ready{job="lockstead"}) == 1
          )
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: no Lockstead node leads; no lock is granted or renewed"
          runbook: docs/operations.md#locks-not-served

      - alert: LocksteadSeparateClusters
        # A node has found another cluster in its --join. Or several nodes lead, which also shows clusters whose nodes
        # have no --join. Clusters that are meant to be separate need their own values of `cluster`.
        expr: |
          max by (cluster) (lockstead_other_clusters{job="lockstead"}) > 0
          or sum by (cluster) (lockstead_leading{job="lockstead"}) > 1
        # Longer than a former leader takes to notice.
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: the Lockstead nodes belong to separate clusters, which can grant the same lock"
          runbook: docs/operations.md#separate-clusters

      - alert: LocksteadFailedCheck
        expr: |
          sum by (cluster) (increase(lockstead_failed_checks_total{job="lockstead"}[1h])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: the leader has refused a wrong grant or renewal of its own; this is a bug"
          runbook: docs/operations.md#a-failed-check

      - alert: LocksteadMemberUnreachable
        # Known to the leader: also of a node that Prometheus reaches, and of one that it was never told of.
        expr: |
          max by (cluster, member) (lockstead_member_reachable{job="lockstead"}) == 0
        # Longer than a restart, with its log read.
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: member {{ $labels.member }}{{ with printf `lockstead_peer_info{cluster=%q, peer=%q}` $labels.cluster $labels.member | query }} ({{ . | first | label `address` }}){{ end }} does not answer the Lockstead leader"
          runbook: docs/operations.md#members-out-of-reach-or-behind

      - alert: LocksteadMemberUnhealthy
        # A silent member has its alert above. A node that is cut off takes all others for silent.
        expr: |
          max by (cluster, peer, reason) (lockstead_peer_healthy{job="lockstead", reason!="silent"}) == 0
        # Longer than catching up after a restart.
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: Lockstead member {{ $labels.peer }}{{ with printf `lockstead_peer_info{cluster=%q, peer=%q}` $labels.cluster $labels.peer | query }} ({{ . | first | label `address` }}){{ end }} is not healthy: {{ $labels.reason }}"
          runbook: docs/operations.md#health

      - alert: LocksteadMemberLags
        # A healthy member lacks some tens of entries at most. One that is not reached has its alert above.
        expr: |
          max by (cluster, member) (
            lockstead_member_lag_entries{job="lockstead"} > 1000
            and lockstead_member_reachable{job="lockstead"} == 1
          )
        # Longer than what a new member needs to catch up.
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: Lockstead member {{ $labels.member }}{{ with printf `lockstead_peer_info{cluster=%q, peer=%q}` $labels.cluster $labels.member | query }} ({{ . | first | label `address` }}){{ end }} is {{ $value }} log entries behind"
          runbook: docs/operations.md#members-out-of-reach-or-behind

      - alert: LocksteadNotScraped
        # Without this, a mistake in the scrape configuration silences all the others.
        # If there were targets before, it takes over when LocksteadClusterGone ends.
        expr: |
          absent(up{job="lockstead"})
          unless on () ALERTS{alertname="LocksteadClusterGone", alertstate="firing"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus knows no target of the job lockstead"
          runbook: docs/operations.md#nodes-that-do-not-answer

  - name: lockstead-service
    rules:
      - alert: LocksteadUnavailable
        # 503 is "no leader", "outcome unknown", "catching up" and "overloaded". An election is over within seconds.
        expr: |
          sum by (cluster) (rate(lockstead_http_requests_total{job="lockstead", route=~"/v1/locks/.+", code="503"}[1m]))
            / sum by (cluster) (rate(lockstead_http_requests_total{job="lockstead", route=~"/v1/locks/.+"}[1m]))
            > 0.05
          or sum by (cluster) (rate(lockstead_redis_commands_total{job="lockstead", result="unavailable"}[1m]))
            / sum by (cluster) (rate(lockstead_redis_commands_total{job="lockstead"}[1m]))
            > 0.05
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value | humanizePercentage }} of the requests for locks end in 503, or in LOADING at the Redis port"
          runbook: docs/operations.md#locks-not-served

      - alert: LocksteadNotReady
        # A learner never is.
        expr: lockstead_ready{job="lockstead", vote!="no"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Lockstead node {{ $labels.instance }} of {{ $labels.cluster }} runs but is not ready"
          runbook: docs/operations.md#locks-not-served

      - alert: LocksteadHoldOff
        # After a restore or a recovery the leader waits for old holders. Nodes are ready, and every acquire is refused.
        expr: |
          max by (cluster) (
            lockstead_hold_off_seconds{job="lockstead"} > 0
            and lockstead_leading{job="lockstead"} == 1
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: no lock is granted for another {{ $value | humanizeDuration }}, after a restore"
          runbook: docs/operations.md#no-locks-after-a-restore

      - alert: LocksteadClockStands
        # While a lock is held, something is committed every tick_ms.
        expr: |
          max by (cluster) (lockstead_live_records{job="lockstead"}) > 0
          and sum by (cluster) (rate(lockstead_commit_seconds_count{job="lockstead"}[1m])) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} locks are held, and nothing is committed: lock timers are paused"
          runbook: docs/operations.md#locks-not-served

      - alert: LocksteadClockSkew
        expr: max by (cluster, peer) (abs(lockstead_peer_clock_skew_seconds{job="lockstead"})) > 5
        # Longer than NTP needs after a boot.
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: the wall clock of Lockstead member {{ $labels.peer }}{{ with printf `lockstead_peer_info{cluster=%q, peer=%q}` $labels.cluster $labels.peer | query }} ({{ . | first | label `address` }}){{ end }} is off by {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#a-wrong-wall-clock

      - alert: LocksteadRestarting
        # Each scrape counts; a count that falls is a new process.
        expr: |
          resets(lockstead_http_requests_total{job="lockstead", route="/metrics", code="200"}[30m]) >= 3
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Lockstead node {{ $labels.instance }} of {{ $labels.cluster }} was started {{ $value }} times in 30 minutes"
          runbook: docs/operations.md#restarts-and-changes-of-leader

      - alert: LocksteadLeaderChanges
        # A rolling restart of all nodes stays below this.
        expr: |
          max by (cluster) (increase(lockstead_leader_changes_total{job="lockstead"}[1h])) > 8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: the leader changed {{ $value | humanize }} times within an hour"
          runbook: docs/operations.md#restarts-and-changes-of-leader

      - alert: LocksteadUpgradeUnfinished
        # While no node answers, the last values count. Otherwise a stop each night would restart the week.
        expr: |
          max by (cluster) (lockstead_upgrade_unfinished{job="lockstead"}) == 1
          or (
            max by (cluster) (last_over_time(lockstead_upgrade_unfinished{job="lockstead"}[3d])) == 1
            unless max by (cluster) (up{job="lockstead"}) == 1
          )
        # It is normal to keep the way back open for some days.
        for: 7d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: an upgrade of Lockstead has been unfinished for over a week"
          runbook: docs/operations.md#an-unfinished-upgrade

  - name: lockstead-certificates
    rules:
      - alert: LocksteadCertificateExpires
        # The node says what is soon: the last fifth of the lifetime, and at most 30 days.
        expr: |
          lockstead_certificate_expiry_timestamp_seconds{job="lockstead"} - time()
          and lockstead_expires_soon{job="lockstead"} > 0
        # Short enough for a certificate that lasts an hour.
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.cluster }}: a certificate ({{ $labels.of }}) expires in {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#certificates-that-expire

      - alert: LocksteadCertificatesRefused
        # The node works with the old files, but a restart would fail, or serve an expired public.pem.
        expr: lockstead_certificates_refused{job="lockstead"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.cluster }}: the new certificates can't be used"
          runbook: docs/operations.md#certificates-that-are-refused

      - alert: LocksteadKeyExpires
        # Soon means the same as for certificates. All nodes count the same keys.
        expr: max by (cluster) (lockstead_expires_soon{job="lockstead", of="key"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: API keys that expire soon: {{ $value }}"
          runbook: docs/operations.md#api-keys-that-expire

      - alert: LocksteadIssuerKeysStale
        # A node loads them every five minutes. The age is +Inf until its first load, which takes seconds.
        expr: lockstead_issuer_keys_age_seconds{job="lockstead"} > 900
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.cluster }} can't load the signing keys of the issuer {{ $labels.issuer }}"
          runbook: docs/operations.md#signing-keys-that-cant-be-loaded

  - name: lockstead-disk
    rules:
      - alert: LocksteadCommitSlow
        # The first bound of a bucket above the slowest supported commit: a round trip and two syncs.
        expr: |
          histogram_quantile(0.99, sum by (cluster, le) (rate(lockstead_commit_seconds_bucket{job="lockstead"}[5m]))) > 0.8192
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: p99 commit latency is {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#slow-disk-or-network

      - alert: LocksteadSyncSlow
        # The slowest supported sync, which is also the bound of a bucket.
        expr: |
          histogram_quantile(0.99,
            sum by (cluster, instance, le) (rate(lockstead_log_sync_seconds_bucket{job="lockstead"}[5m]))) > 0.3
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.cluster }}: p99 log sync latency is {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#slow-disk-or-network

      - alert: LocksteadRoundTripSlow
        # The slowest supported round trip.
        expr: lockstead_peer_round_trip_seconds{job="lockstead"} > 0.2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.cluster }}: a round trip to member {{ $labels.peer }}{{ with printf `lockstead_peer_info{cluster=%q, peer=%q}` $labels.cluster $labels.peer | query }} ({{ . | first | label `address` }}){{ end }} takes {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#slow-disk-or-network

      - alert: LocksteadDiskFullSoon
        # Nearly full now, or full within a day at the growth of the last six hours. A disk that is mostly empty is left
        # out of that forecast, because a new node grows fast at first. The last values count for an hour, so that the
        # alert outlasts a node that has stopped on its full disk.
        # One large write bends the forecast for hours. So the disk must still fill at that rate, or have done so in two
        # separate periods, as it does with growth in bursts.
        expr: |
          last_over_time(lockstead_disk_free_bytes{job="lockstead"}[1h])
            / last_over_time(lockstead_disk_capacity_bytes{job="lockstead"}[1h]) < 0.05
          or
          last_over_time(lockstead_disk_free_bytes{job="lockstead"}[1h])
            / last_over_time(lockstead_disk_capacity_bytes{job="lockstead"}[1h]) < 0.6
          and predict_linear(lockstead_disk_free_bytes{job="lockstead"}[6h], 86400) < 0
          and (
            predict_linear(lockstead_disk_free_bytes{job="lockstead"}[10m], 86400) < 0
            or
            lockstead_disk_free_bytes{job="lockstead"} + 12 * delta(lockstead_disk_free_bytes{job="lockstead"}[2h]) < 0
            and lockstead_disk_free_bytes{job="lockstead"}
              + 12 * delta(lockstead_disk_free_bytes{job="lockstead"}[2h] offset 3h) < 0
          )
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.cluster }}: the disk is nearly full, or will be full within a day ({{ $value | humanizePercentage }} free)"
          runbook: docs/operations.md#full-disk

      - alert: LocksteadLogLong
        # The log is kept to 64 MiB (tail_bytes_max) or twice what is said in it of the locks that are held, and to what
        # followers that lag still need.
        expr: |
          lockstead_tail_bytes{job="lockstead"}
            > 512 * 1024 * 1024 + 8192 * lockstead_live_records{job="lockstead"}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The log of {{ $labels.instance }} of {{ $labels.cluster }} is not shortened: {{ $value | humanize1024 }}B"
          runbook: docs/operations.md#full-disk

      - alert: LocksteadDiskGrows
        # Above 2 GiB, and twice what it was six hours ago.
        expr: |
          lockstead_disk_bytes{job="lockstead"} > 2 * 1024 * 1024 * 1024
          and lockstead_disk_bytes{job="lockstead"} > 2 * (lockstead_disk_bytes{job="lockstead"} offset 6h)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The data of {{ $labels.instance }} of {{ $labels.cluster }} doubled within six hours: {{ $value | humanize1024 }}B"
          runbook: docs/operations.md#full-disk

  - name: lockstead-use
    rules:
      - alert: LocksteadLocksNearMax
        expr: |
          max by (cluster) (lockstead_live_records{job="lockstead"})
            / min by (cluster) (lockstead_locks_max{job="lockstead"}) > 0.8
          or max by (cluster) (lockstead_live_bytes{job="lockstead"})
            / min by (cluster) (lockstead_bytes_max{job="lockstead"}) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value | humanizePercentage }} of locks_max or bytes_max is in use; at 100% new locks are refused"
          runbook: docs/operations.md#limits

      - alert: LocksteadLocksMaxReached
        expr: |
          sum by (cluster) (increase(lockstead_refusals_total{job="lockstead", code="limit_exceeded"}[5m])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: requests are refused because locks_max, bytes_max or jobs_max is reached"
          runbook: docs/operations.md#limits

      - alert: LocksteadConnectionsNearMax
        expr: max without (limit) (lockstead_limit_used_ratio{job="lockstead", limit="connections"}) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Lockstead node {{ $labels.instance }} of {{ $labels.cluster }} is at {{ $value | humanizePercentage }} of its limit of connections"
          runbook: docs/operations.md#limits

      - alert: LocksteadLimitNear
        # The threshold is that of `lockstead status`. A limit of the cluster has one alert, and any other has one for
        # each node. Locks, bytes and connections have their alerts above. For a disk, LocksteadDiskFullSoon takes over.
        expr: |
          max by (cluster, limit) (
            lockstead_limit_used_ratio{job="lockstead", limit=~"jobs|job_bytes|sequences|pauses|keys|key_locks"}
          ) >= 0.8
          or lockstead_limit_used_ratio{
            job="lockstead",
            limit!~"jobs|job_bytes|sequences|pauses|keys|key_locks",
            limit!~"locks|bytes|connections|disk"
          } >= 0.8
          or (
            lockstead_limit_used_ratio{job="lockstead", limit="disk"} >= 0.8
            unless on (cluster, instance) ALERTS{alertname="LocksteadDiskFullSoon", alertstate="firing"}
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.instance }}{{ . }} of {{ end }}{{ $labels.cluster }}: {{ $value | humanizePercentage }} of the limit on {{ $labels.limit }} is in use"
          runbook: docs/operations.md#limits

      - alert: LocksteadOverloaded
        # The threshold is that of `lockstead status`. Most of the last five minutes must be above it.
        expr: quantile_over_time(0.25, lockstead_queue_delay_seconds{job="lockstead"}[5m]) >= 0.1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: requests queue for {{ $value | humanizeDuration }} at {{ $labels.instance }}"
          runbook: docs/operations.md#overload

      - alert: LocksteadRenewalsNearLimit
        # The threshold is that of `lockstead status`. The value is a mean of 30 seconds already.
        expr: lockstead_renewal_load_ratio{job="lockstead"} >= 0.7
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: renewals take {{ $value | humanizePercentage }} of the leader's capacity"
          runbook: docs/operations.md#too-many-renewals

      - alert: LocksteadWaitingRoomFull
        expr: lockstead_waiting_room_used_ratio{job="lockstead"} >= 0.8
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: the waiting room of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          runbook: docs/operations.md#overload

      - alert: LocksteadJobsOverdue
        # Each node counts in its own table. One that is not ready may have missed the latest successes.
        # How late a job may be is set on the job or on the nodes, by overdue_after.
        # There is one alert for each job that the metrics name (job_metrics), and one for all others together.
        expr: |
          max by (cluster, name) (
            (
              lockstead_job_overdue{job="lockstead"}
              or lockstead_jobs_overdue{job="lockstead"} - sum without (name) (lockstead_job_overdue{job="lockstead"})
              or lockstead_jobs_overdue{job="lockstead"}
            ) > 0
            and ignoring (name) lockstead_ready{job="lockstead"} == 1
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.cluster }}: {{ if $labels.name }}the scheduled job {{ printf "%q" $labels.name }} has not succeeded in
            time{{ else }}scheduled jobs that have not succeeded in time: {{ $value }}{{ end }}
          runbook: docs/operations.md#scheduled-jobs-that-are-overdue

      - alert: LocksteadJobsFailed
        # It lasts until the job succeeds, or is paused or forgotten. It stays beside LocksteadJobsOverdue, because its
        # end would read as a recovery. Nodes and names count as they do there.
        expr: |
          max by (cluster, name) (
            (
              lockstead_job_failed{job="lockstead"}
              or lockstead_jobs_failed{job="lockstead"} - sum without (name) (lockstead_job_failed{job="lockstead"})
              or lockstead_jobs_failed{job="lockstead"}
            ) > 0
            and ignoring (name) lockstead_ready{job="lockstead"} == 1
          )
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.cluster }}: {{ if $labels.name }}the scheduled job {{ printf "%q" $labels.name }} has
            failed{{ else }}scheduled jobs that have failed: {{ $value }}{{ end }}
          runbook: docs/operations.md#scheduled-jobs-that-are-overdue

      - alert: LocksteadManyWaiters
        # Standbys count as waiters, but not for the longest wait. So that is 0 if nobody else waits.
        expr: |
          sum by (cluster) (lockstead_waiting{job="lockstead"}) > 1000
          unless max by (cluster) (lockstead_longest_wait_seconds{job="lockstead"}) == 0
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} requests wait for locks"
          runbook: docs/operations.md#a-job-hangs-who-has-its-lock

      - alert: LocksteadLongWait
        # How long a request may wait depends on what the locks protect. Standbys don't count.
        expr: max by (cluster) (lockstead_longest_wait_seconds{job="lockstead"}) > 3600
        for: 1m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.cluster }}: somebody has waited for a lock for {{ $value | humanizeDuration }}"
          runbook: docs/operations.md#a-job-hangs-who-has-its-lock

      - alert: LocksteadHoldsExpire
        # Locks that --keep keeps after a successful job don't count as expired.
        expr: |
          sum by (cluster) (rate(lockstead_expiries_total{job="lockstead"}[10m]))
            / sum by (cluster) (rate(lockstead_grants_total{job="lockstead"}[10m])) > 0.1
        for: 15m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value | humanizePercentage }} of the locks expire instead of being released"
          runbook: docs/operations.md#locks-that-expire
