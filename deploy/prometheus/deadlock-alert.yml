# An alert that is off until you add this file to `rule_files`. The leader tells programs apart by their host and pid.
# Threads share a pid, and containers can share both, so they can look like a deadlock without being one.

groups:
  - name: lockstead-deadlocks
    rules:
      - alert: LocksteadPossibleDeadlock
        expr: max by (cluster) (lockstead_possible_deadlocks{job="lockstead"}) > 0
        # Longer than most waits that have a timeout.
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }}: programs seem to wait for each other's locks; possible deadlocks: {{ $value }}"
          runbook: docs/operations.md#possible-deadlocks
