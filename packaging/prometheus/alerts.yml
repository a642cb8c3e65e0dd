# Prometheus alert rules for Postrider. docs/operating/monitoring.md has a scrape configuration. Each runbook annotation is a
# path within the manual: docs/ in the source tree, or /usr/share/doc/postrider/docs/ after installing the package.
#
# Two patterns recur:
#
# - A timestamp gauge is 0 if nothing is waiting, so "> 0" filters it before it is subtracted from time().
# - A node and its separate relay both export the outbox and store metrics of their database. Only the node exports
#   postrider_inputs_refused, so "and postrider_inputs_refused" selects the node's series, whatever that gauge's value is.
#
# After a change, run: promtool test rules alerts_test.yml

groups:
  - name: postrider-processes
    rules:
      - alert: PostriderDown
        expr: up{job=~"postrider.*"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A process is down
          description: Prometheus cannot scrape {{ $labels.instance }}, so no other alert can fire for it.
          runbook: operating/troubleshooting.md#a-process-is-down

      # 256 MiB is four times the default --min-free-disk. If you raise that flag, raise the threshold here and in the next rule.
      - alert: PostriderLowDisk
        expr: |
          postrider_store_free_bytes < 256 * 1024 * 1024
          and (postrider_inputs_refused or postrider_fold_connected)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Disk space is low
          description: The database's disk on {{ $labels.instance }} has {{ $value | humanize1024 }}B free.
          runbook: operating/troubleshooting.md#disk-space-is-low

      - alert: PostriderDiskFillingUp
        expr: |
          predict_linear(postrider_store_free_bytes[6h], 24 * 3600) < 256 * 1024 * 1024
          and deriv(postrider_store_free_bytes[6h]) < 0
          and (postrider_inputs_refused or postrider_fold_connected)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The disk is filling up
          description: At the current rate, the database's disk on {{ $labels.instance }} will be almost full within a day.
          runbook: operating/troubleshooting.md#disk-space-is-low

      - alert: PostriderDiskBudgetExceeded
        expr: postrider_disk_budget_exceeded == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The disk budget is exceeded
          description: The data that {{ $labels.instance }} must keep does not fit into --max-disk.
          runbook: operating/troubleshooting.md#disk-space-is-low

  - name: postrider-runs
    rules:
      - alert: PostriderInputsRefused
        expr: postrider_inputs_refused == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Inputs are refused
          description: The node {{ $labels.instance }} has reached its limit on disk space, WAL size or pending records.
          runbook: operating/troubleshooting.md#inputs-are-refused

      - alert: PostriderDatabaseDamaged
        expr: postrider_damaged_branches > 0 and postrider_inputs_refused
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The database is damaged
          description: "Damaged branches on {{ $labels.instance }}: {{ $value }}."
          runbook: operating/troubleshooting.md#the-database-is-damaged

      - alert: PostriderRunsPaused
        expr: postrider_runs{status="paused"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Runs are paused
          description: "Paused runs on {{ $labels.instance }}: {{ $value }}. They take no steps until an operator acts."
          runbook: operating/troubleshooting.md#a-run-is-paused

      - alert: PostriderFailuresPending
        expr: postrider_runs_pending_failure > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Failures are pending
          description: "Workflows on {{ $labels.instance }} that still wait although a failure is pending: {{ $value }}."
          runbook: operating/troubleshooting.md#a-failure-is-pending

      - alert: PostriderInputLag
        expr: time() - (postrider_inbox_oldest_due_timestamp_seconds > 0) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: An agent is falling behind its inputs
          description: An input of agent {{ $labels.agent }} on {{ $labels.instance }} has been due for {{ $value | humanizeDuration }}.
          runbook: operating/troubleshooting.md#an-agent-falls-behind

      - alert: PostriderDeadInputs
        expr: postrider_inbox_dead > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Inputs are dead letters
          description: "Inputs that {{ $labels.instance }} could not process: {{ $value }}. Requeue or drop them."
          runbook: operating/troubleshooting.md#there-are-dead-letters

      - alert: PostriderAgentUnavailable
        expr: postrider_agent_outage == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: An agent is unavailable
          description: The service of agent {{ $labels.agent }} on {{ $labels.instance }} is unavailable, so its runs wait.
          runbook: operating/troubleshooting.md#an-agent-is-unavailable

  - name: postrider-calls
    rules:
      - alert: PostriderCallsUncertain
        expr: postrider_calls{status="uncertain"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Calls are uncertain
          description: "Calls with an unknown outcome on {{ $labels.instance }}: {{ $value }}. Resolve or retry them."
          runbook: operating/troubleshooting.md#a-call-is-uncertain

      # This uses the age, because on a busy node the count may never reach 0 although every call is approved promptly.
      - alert: PostriderApprovalOverdue
        expr: time() - (postrider_calls_oldest_timestamp_seconds{status="awaiting_approval"} > 0) > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A call is waiting for approval
          description: The oldest call awaiting approval on {{ $labels.instance }} is {{ $value | humanizeDuration }} old.
          runbook: operating/troubleshooting.md#a-call-is-waiting-for-approval

      - alert: PostriderToolUnreachable
        expr: postrider_tool_outage == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A tool is unreachable
          description: The node {{ $labels.instance }} cannot reach the tool {{ $labels.tool }}, so its calls wait.
          runbook: operating/troubleshooting.md#a-tool-is-unreachable

  - name: postrider-outbox
    rules:
      # One alert per node, because a broker outage affects all its tenants. Raise the threshold for nodes that are often offline.
      - alert: PostriderRelayLag
        expr: |
          time() - min without (tenant) (postrider_outbox_oldest_pending_timestamp_seconds > 0) > 600
          and postrider_inputs_refused
          unless time() - min without (tenant) (postrider_outbox_oldest_pending_timestamp_seconds > 0)
            <= postrider_relay_batch_delay_seconds
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Records are not reaching the broker
          description: The oldest pending record on {{ $labels.instance }} is {{ $value | humanizeDuration }} old.
          runbook: operating/troubleshooting.md#records-stay-pending

      - alert: PostriderDeadRecords
        expr: postrider_outbox_dead_records > 0 and postrider_inputs_refused
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Records are dead letters
          description: "Records of {{ $labels.instance }} that the broker rejected: {{ $value }}. Requeue or drop them."
          runbook: operating/troubleshooting.md#there-are-dead-letters

      - alert: PostriderCommandsUnreceipted
        expr: postrider_outbox_unreceipted_records > 0 and postrider_inputs_refused
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Another node is not confirming commands
          description: "Commands of {{ $labels.instance }} without a receipt after --receipt-timeout: {{ $value }}."
          runbook: operating/troubleshooting.md#commands-do-not-reach-another-node

      - alert: PostriderFoldBehind
        expr: |
          time() - (postrider_outbox_fold_oldest_unconfirmed_timestamp_seconds > 0) > 3600
          and ignoring (fold) postrider_inputs_refused
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A fold is behind
          description: The fold {{ $labels.fold }} is {{ $value | humanizeDuration }} behind {{ $labels.instance }}.
          runbook: operating/troubleshooting.md#a-fold-is-behind

      # A node without inputs has no backlog for PostriderRelayLag.
      - alert: PostriderBrokerDown
        expr: |
          postrider_inbound_connected{link!="intermittent"} == 0
          unless postrider_inbound_subscriptions == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A node receives no inputs from its broker
          description: '{{ $labels.instance }} is not subscribed at its broker.'
          runbook: operating/troubleshooting.md#the-broker-is-disconnected

      # Without inputs from the devices, no backlog would show this.
      - alert: PostriderDeviceBrokerDown
        expr: postrider_device_connected == 0 or postrider_device_inbound_connected == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: A gateway cannot control its devices
          description: '{{ $labels.instance }} is not connected to its device broker.'
          runbook: operating/troubleshooting.md#devices-do-not-respond

      # The node has already waited for five minutes.
      - alert: PostriderEventsUnconfirmed
        expr: postrider_outbox_fold_overdue > 0 and ignoring (fold) postrider_inputs_refused
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: No fold confirms a node's events
          description: Neither {{ $labels.fold }} nor another fold has confirmed events that {{ $labels.instance }} has shipped.
          runbook: operating/troubleshooting.md#no-fold-confirms-the-events

      - alert: PostriderFoldRetentionRisk
        expr: postrider_outbox_fold_retention_risk > 0 and ignoring (fold) postrider_inputs_refused
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A fold may lose events to retention
          description: >-
            Retention on {{ $labels.instance }} {{ if eq $value 2.0 }}has deleted{{ else }}may have to delete{{ end }}
            records that the fold {{ $labels.fold }} has not confirmed.
          runbook: operating/troubleshooting.md#a-fold-is-behind

  - name: postrider-folds
    rules:
      - alert: PostriderFoldBrokerDown
        expr: postrider_fold_connected{link!="intermittent"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A fold receives no events
          description: The fold {{ $labels.instance }} is not subscribed at its broker, so it cannot report on any node.
          runbook: operating/troubleshooting.md#the-broker-is-disconnected

      # The rules named PostriderNode cover the nodes that Prometheus cannot scrape, from what a fold knows of them.
      - alert: PostriderNodeFailing
        expr: postrider_fold_node_problem{status!="degraded"}
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A node refuses inputs or has stopped working
          description: >-
            The check {{ $labels.check }} of node {{ $labels.node }} fails.
            The fold has the reason, in its console and in postrider fold nodes.
          runbook: operating/troubleshooting.md#a-node-reports-a-problem

      - alert: PostriderNodeDegraded
        expr: postrider_fold_node_problem{status="degraded"}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A node reports a problem
          description: >-
            The check {{ $labels.check }} of node {{ $labels.node }} is degraded.
            The fold has the reason, in its console and in postrider fold nodes.
          runbook: operating/troubleshooting.md#a-node-reports-a-problem

      - alert: PostriderNodeOffline
        expr: postrider_fold_node_last_seen_timestamp_seconds{link!="intermittent"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A node is offline
          description: Node {{ $labels.node }} is not connected to the broker, or does not answer the fold.
          runbook: operating/troubleshooting.md#a-node-is-offline

      # A fold that has only the retained state of a node has never seen it. The series is then 0.
      - alert: PostriderNodeLongOffline
        expr: |
          time() - (postrider_fold_node_last_seen_timestamp_seconds{link="intermittent"} > 0) > 7 * 24 * 3600
          or (postrider_fold_node_last_seen_timestamp_seconds{link="intermittent"} == 0
            and postrider_fold_node_last_seen_timestamp_seconds offset 7d == 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A node has not come back
          description: Node {{ $labels.node }} may be offline at times, but has not been seen for over a week.
          runbook: operating/troubleshooting.md#a-node-is-offline

      - alert: PostriderNodeRunsPaused
        expr: postrider_fold_node_oldest_wait_timestamp_seconds{kind="paused"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A run is paused
          description: A run on node {{ $labels.node }} is paused. It takes no steps until an operator acts.
          runbook: operating/troubleshooting.md#a-run-is-paused

      - alert: PostriderNodeCallsUncertain
        expr: postrider_fold_node_oldest_wait_timestamp_seconds{kind="uncertain"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A call is uncertain
          description: A call on node {{ $labels.node }} has an unknown outcome. Resolve or retry it.
          runbook: operating/troubleshooting.md#a-call-is-uncertain

      - alert: PostriderNodeApprovalOverdue
        expr: time() - postrider_fold_node_oldest_wait_timestamp_seconds{kind="awaiting_approval"} > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A call is waiting for approval
          description: A call on node {{ $labels.node }} has awaited approval for {{ $value | humanizeDuration }}.
          runbook: operating/troubleshooting.md#a-call-is-waiting-for-approval

      # This uses the age, because on a busy node one failure or another may always be pending for a moment.
      - alert: PostriderNodeFailurePending
        expr: time() - postrider_fold_node_oldest_wait_timestamp_seconds{kind="pending_failure"} > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A run waits although a part of it has failed
          description: A workflow on node {{ $labels.node }} learns of a failure only when its other waits end.
          runbook: operating/troubleshooting.md#a-failure-is-pending

      - alert: PostriderNodeDeadLetters
        expr: postrider_fold_node_dead_letters > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A node has dead letters
          description: "Dead letters on node {{ $labels.node }}: {{ $value }}. Requeue or drop them."
          runbook: operating/troubleshooting.md#there-are-dead-letters

      - alert: PostriderNodesOmitted
        expr: postrider_fold_omitted_node_series > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Too many nodes have trouble
          description: The fold {{ $labels.instance }} leaves out {{ $value }} series, so some nodes get no alert.
          runbook: operating/troubleshooting.md#too-many-nodes-have-trouble

      - alert: PostriderFoldGaps
        expr: postrider_fold_incomplete_runs + postrider_fold_undelivered_events + postrider_fold_silent_nodes > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A fold may lack events
          description: The fold {{ $labels.instance }} has incomplete runs, undelivered events or silent nodes.
          runbook: operating/troubleshooting.md#events-are-missing-at-the-fold

      - alert: PostriderFoldFallingBehind
        expr: postrider_fold_falling_behind > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A fold keeps falling behind
          description: Messages arrive faster than the fold {{ $labels.instance }} stores them.
          runbook: operating/troubleshooting.md#a-fold-keeps-falling-behind

      - alert: PostriderFoldLostEvents
        expr: postrider_fold_lost_ranges > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A fold has permanently lost events
          description: A node has deleted events before they reached the fold {{ $labels.instance }}.
          runbook: operating/troubleshooting.md#a-fold-has-lost-events

      # increase() misses conflicts that were counted before a fold's first scrape. The second line covers those.
      - alert: PostriderFoldConflicts
        expr: |
          increase(postrider_fold_conflicts_total[1h]) > 0
          or (postrider_fold_conflicts_total > 0 unless last_over_time(postrider_fold_conflicts_total[1d] offset 1h))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A fold has conflicting events
          description: In the last hour, the fold {{ $labels.instance }} received different events under the same key.
          runbook: operating/troubleshooting.md#the-fold-reports-conflicts

      - alert: PostriderPostgresLag
        expr: time() - (postrider_postgres_oldest_pending_timestamp_seconds > 0) > 600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: PostgreSQL is behind
          description: PostgreSQL is {{ $value | humanizeDuration }} behind the fold {{ $labels.instance }}.
          runbook: operating/troubleshooting.md#postgresql-is-behind

      # The delay leaves time to restart the old fold after moving its partitions.
      - alert: PostriderPostgresFenced
        expr: postrider_postgres_fenced_partitions > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Two folds claim the same partitions
          description: "Partitions of {{ $labels.instance }} that another fold has taken over: {{ $value }}."
          runbook: operating/troubleshooting.md#two-folds-claim-the-same-partitions

      # The second term covers a fold that finds the loss as it starts, before its first scrape.
      - alert: PostriderPostgresRefilled
        expr: |
          increase(postrider_postgres_refills_total[1h]) > 0
          or (postrider_postgres_refills_total > 0 unless last_over_time(postrider_postgres_refills_total[1d] offset 1h))
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: PostgreSQL has lost rows
          description: The fold {{ $labels.instance }} has found the table postrider.events emptied or replaced.
          runbook: operating/troubleshooting.md#postgresql-has-lost-rows

      - alert: PostriderPostgresMissingEvents
        expr: postrider_postgres_missing_events > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: PostgreSQL lacks pruned events
          description: "Events that the fold {{ $labels.instance }} has pruned and PostgreSQL lacks: {{ $value }}."
          runbook: operating/troubleshooting.md#postgresql-lacks-pruned-events
