# Alerts for a Drover cluster, for Prometheus (rule_files). Scrape both daemons of every
# node: migrated on port 7474 and loadd on port 7475 of the node's loopback address, with an agent
# on the node or through a tunnel. The labels job="migrated" and job="loadd" are those of your scrape
# configuration.
groups:
  - name: drover
    rules:
      - alert: DroverDaemonSilent
        expr: up{job=~"migrated|loadd"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} on {{ $labels.instance }} is not responding"
          description: "Jobs that are away keep running, but none can be moved. See the daemon's log."

      - alert: DroverNodeSilent
        expr: max(drover_nodes{health="dead"}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} nodes of the cluster are unreachable"
          description: "See mosctl nodes. Jobs that ran there are held, recovered or killed, as their owners chose."

      - alert: DroverNodeFenced
        expr: max(drover_nodes{health="fenced"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} nodes are fenced"
          description: "Two machines use the same name, or one was rolled back. It needs an administrator's attention."

      - alert: DroverJobsHeld
        expr: drover_jobs_held > 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.instance }} are held"
          description: "The nodes that they run on are unreachable."

      - alert: DroverProcessesLost
        expr: increase(drover_processes_lost_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Processes of {{ $labels.instance }} were lost while away"
          description: "mosps --ended lists them; their standard error has the reason."

      - alert: DroverJobsUnprotected
        expr: drover_jobs_unprotected > 0
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.instance }} may not survive the loss of a node"
          description: "mosps --why shows the reason for each job. If the spool is full, raise spool-size-mb."

      - alert: DroverCheckpointsFail
        expr: increase(drover_checkpoints_total{outcome="failed"}[2h]) > 2
        labels:
          severity: warning
        annotations:
          summary: "Checkpoints fail on {{ $labels.instance }}"
          description: "mosps --why shows the reason for each job."

      - alert: DroverMovesFail
        expr: |
          sum by (instance) (rate(drover_moves_total{outcome="failed"}[15m]))
            > 0.2 * sum by (instance) (rate(drover_moves_total[15m]))
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "More than a fifth of the moves ordered by {{ $labels.instance }} fail"
          description: "mosstat --moves shows the reasons."

      - alert: DroverFrozenLong
        expr: |
          histogram_quantile(0.95, sum by (instance, le) (rate(drover_move_freeze_seconds_bucket[15m]))) > 2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Jobs of {{ $labels.instance }} are paused for {{ $value }} s when they move"
          description: "The network is slow or saturated, or the jobs dirty memory faster than it can be sent."

      - alert: DroverQueueLong
        expr: drover_queue_longest_wait_seconds > 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A program has waited for a node for more than an hour on {{ $labels.instance }}"

      - alert: DroverMemoryPressure
        expr: drover_node_pressure_ratio{resource="memory"} > 0.2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} spends a fifth of its time waiting for memory"
          description: "No other node has room for its jobs, or they are not allowed to leave."

      - alert: DroverHistoryNotWritten
        expr: drover_history_waiting > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The move history of {{ $labels.instance }} cannot be written"
          description: "Most likely the disk is full. Nothing else depends on it."
