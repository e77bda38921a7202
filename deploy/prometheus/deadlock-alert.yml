# An alert that is off until you add this file to `rule_files`. It also fires for a cycle that the leader only guesses:
# see docs/waits.md#chains.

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
