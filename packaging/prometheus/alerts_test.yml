# Unit tests of alerts.yml: promtool test rules alerts_test.yml
#
# The clock starts at Unix time 0, and series have one sample a minute. An entry without exp_alerts expects no alert.
# edge:8421 is the separate relay of the node edge:8420, and exports the same outbox and store metrics.

rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: only Postrider jobs count as down, and a restart does not
    interval: 1m
    input_series:
      - series: up{job="postrider", instance="edge:8420"}
        values: 1 0 0 1x6 0x9 1
      - series: up{job="other", instance="web"}
        values: 0x20
    alert_rule_test:
      - {alertname: PostriderDown, eval_time: 2m} # a restart
      - {alertname: PostriderDown, eval_time: 14m}
      - alertname: PostriderDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: postrider, instance: "edge:8420"}
            exp_annotations:
              summary: A process is down
              description: Prometheus cannot scrape edge:8420, so no other alert can fire for it.
              runbook: operating/troubleshooting.md#a-process-is-down
      - {alertname: PostriderDown, eval_time: 20m}

  - name: low disk fires before inputs are refused, once for a node and its relay
    interval: 1m
    input_series:
      - series: postrider_store_free_bytes{instance="edge:8420"} # 320 MiB, less 32 MiB a minute
        values: 335544320-33554432x9 1073741824
      - series: postrider_store_free_bytes{instance="edge:8421"}
        values: 335544320-33554432x9 1073741824
      - series: postrider_inputs_refused{instance="edge:8420"} # 1 below 64 MiB
        values: 0x8 1 0
    alert_rule_test:
      - {alertname: PostriderLowDisk, eval_time: 2m} # 256 MiB
      - {alertname: PostriderLowDisk, eval_time: 3m}
      - alertname: PostriderLowDisk
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "edge:8420"}
            exp_annotations:
              summary: Disk space is low
              description: The database's disk on edge:8420 has 192MiB free.
              runbook: operating/troubleshooting.md#disk-space-is-low
      - {alertname: PostriderInputsRefused, eval_time: 4m}
      - {alertname: PostriderLowDisk, eval_time: 10m}

  - name: low disk covers folds, but not a file system that reports no size
    interval: 1m
    input_series:
      - series: postrider_store_free_bytes{instance="hub:8422"}
        values: 104857600x5
      - series: postrider_fold_connected{instance="hub:8422"}
        values: 0x5
      - series: postrider_store_free_bytes{instance="edge:8420"}
        values: Inf Inf Inf Inf Inf Inf
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x5
    alert_rule_test:
      - alertname: PostriderLowDisk
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422"}
            exp_annotations:
              summary: Disk space is low
              description: The database's disk on hub:8422 has 100MiB free.
              runbook: operating/troubleshooting.md#disk-space-is-low

  - name: a disk is filling up only if it shrinks fast enough
    interval: 1m
    input_series:
      - series: postrider_store_free_bytes{instance="edge:8420"} # full in 17 hours
        values: 10e9-10e6x120
      - series: postrider_store_free_bytes{instance="edge:8421"}
        values: 10e9-10e6x120
      - series: postrider_store_free_bytes{instance="slow"} # full in a week
        values: 10e9-1e6x120
      - series: postrider_store_free_bytes{instance="small"} # low, but level
        values: 200e6x120
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x120
      - series: postrider_inputs_refused{instance="slow"}
        values: 0x120
      - series: postrider_inputs_refused{instance="small"}
        values: 0x120
    alert_rule_test:
      - {alertname: PostriderDiskFillingUp, eval_time: 55m}
      - alertname: PostriderDiskFillingUp
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420"}
            exp_annotations:
              summary: The disk is filling up
              description: At the current rate, the database's disk on edge:8420 will be almost full within a day.
              runbook: operating/troubleshooting.md#disk-space-is-low

  - name: inputs are refused
    interval: 1m
    input_series:
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0 1 0 1 1 0
    alert_rule_test:
      - {alertname: PostriderInputsRefused, eval_time: 1m} # a single scrape
      - alertname: PostriderInputsRefused
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "edge:8420"}
            exp_annotations:
              summary: Inputs are refused
              description: The node edge:8420 has reached its limit on disk space, WAL size or pending records.
              runbook: operating/troubleshooting.md#inputs-are-refused
      - {alertname: PostriderInputsRefused, eval_time: 5m}

  - name: damage fires once for a node and its relay
    interval: 1m
    input_series:
      - series: postrider_damaged_branches{instance="edge:8420"}
        values: 0x4 2x4 0
      - series: postrider_damaged_branches{instance="edge:8421"}
        values: 0x4 2x4 0
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x10
    alert_rule_test:
      - {alertname: PostriderDatabaseDamaged, eval_time: 4m}
      - alertname: PostriderDatabaseDamaged
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "edge:8420"}
            exp_annotations:
              summary: The database is damaged
              description: "Damaged branches on edge:8420: 2."
              runbook: operating/troubleshooting.md#the-database-is-damaged
      - {alertname: PostriderDatabaseDamaged, eval_time: 10m}

  - name: only paused runs count
    interval: 1m
    input_series:
      - series: postrider_runs{instance="edge:8420", status="paused"}
        values: 0x9 2x9 0
      - series: postrider_runs{instance="edge:8420", status="idle"}
        values: 7x20
    alert_rule_test:
      - {alertname: PostriderRunsPaused, eval_time: 9m}
      - {alertname: PostriderRunsPaused, eval_time: 14m} # not yet for 5 minutes
      - alertname: PostriderRunsPaused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420", status: paused}
            exp_annotations:
              summary: Runs are paused
              description: "Paused runs on edge:8420: 2. They take no steps until an operator acts."
              runbook: operating/troubleshooting.md#a-run-is-paused
      - {alertname: PostriderRunsPaused, eval_time: 20m}

  - name: a pending failure fires, unless its wait ends soon
    interval: 1m
    input_series:
      - series: postrider_runs_pending_failure{instance="edge:8420"}
        values: 0 1 1 0x6 2x9 0
    alert_rule_test:
      - {alertname: PostriderFailuresPending, eval_time: 2m}
      - {alertname: PostriderFailuresPending, eval_time: 14m}
      - alertname: PostriderFailuresPending
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420"}
            exp_annotations:
              summary: Failures are pending
              description: "Workflows on edge:8420 that still wait although a failure is pending: 2."
              runbook: operating/troubleshooting.md#a-failure-is-pending
      - {alertname: PostriderFailuresPending, eval_time: 20m}

  - name: dead inputs and dead records fire separately, once for a node and its relay
    interval: 1m
    input_series:
      - series: postrider_inbox_dead{instance="edge:8420"}
        values: 0x9 1x9 0
      - series: postrider_outbox_dead_records{instance="edge:8420"}
        values: 0x9 3x9 0
      - series: postrider_outbox_dead_records{instance="edge:8421"}
        values: 0x9 3x9 0
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x20
    alert_rule_test:
      - {alertname: PostriderDeadInputs, eval_time: 14m}
      - {alertname: PostriderDeadRecords, eval_time: 14m}
      - alertname: PostriderDeadInputs
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420"}
            exp_annotations:
              summary: Inputs are dead letters
              description: "Inputs that edge:8420 could not process: 1. Requeue or drop them."
              runbook: operating/troubleshooting.md#there-are-dead-letters
      - alertname: PostriderDeadRecords
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420"}
            exp_annotations:
              summary: Records are dead letters
              description: "Records of edge:8420 that the broker rejected: 3. Requeue or drop them."
              runbook: operating/troubleshooting.md#there-are-dead-letters
      - {alertname: PostriderDeadInputs, eval_time: 20m}
      - {alertname: PostriderDeadRecords, eval_time: 20m}

  - name: an outage names its agent
    interval: 1m
    input_series:
      - series: postrider_agent_outage{instance="edge:8420", agent="billing"}
        values: 0x9 1x9 0
      - series: postrider_agent_outage{instance="edge:8420", agent="counter"}
        values: 0x20
    alert_rule_test:
      - {alertname: PostriderAgentUnavailable, eval_time: 9m}
      - {alertname: PostriderAgentUnavailable, eval_time: 14m} # not yet for 5 minutes
      - alertname: PostriderAgentUnavailable
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420", agent: billing}
            exp_annotations:
              summary: An agent is unavailable
              description: The service of agent billing on edge:8420 is unavailable, so its runs wait.
              runbook: operating/troubleshooting.md#an-agent-is-unavailable
      - {alertname: PostriderAgentUnavailable, eval_time: 20m}

  - name: only uncertain calls count
    interval: 1m
    input_series:
      - series: postrider_calls{instance="edge:8420", status="uncertain"}
        values: 0x9 1x9 0
      - series: postrider_calls{instance="edge:8420", status="started"}
        values: 4x20
      - series: postrider_calls{instance="edge:8420", status="awaiting_approval"}
        values: 2x20
    alert_rule_test:
      - {alertname: PostriderCallsUncertain, eval_time: 9m}
      - {alertname: PostriderCallsUncertain, eval_time: 14m} # not yet for 5 minutes
      - alertname: PostriderCallsUncertain
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420", status: uncertain}
            exp_annotations:
              summary: Calls are uncertain
              description: "Calls with an unknown outcome on edge:8420: 1. Resolve or retry them."
              runbook: operating/troubleshooting.md#a-call-is-uncertain
      - {alertname: PostriderCallsUncertain, eval_time: 20m}

  - name: an approval is overdue after an hour
    interval: 1m
    input_series:
      - series: postrider_calls_oldest_timestamp_seconds{instance="edge:8420", status="awaiting_approval"}
        values: 0 60x78 0
      - series: postrider_calls_oldest_timestamp_seconds{instance="edge:8420", status="pending"}
        values: 0 60x80
      - series: postrider_calls_oldest_timestamp_seconds{instance="idle", status="awaiting_approval"} # no call is waiting
        values: 0x80
      - series: postrider_calls_oldest_timestamp_seconds{instance="busy", status="awaiting_approval"} # calls are approved within a minute
        values: 0 1+60x80
    alert_rule_test:
      - {alertname: PostriderApprovalOverdue, eval_time: 66m}
      - alertname: PostriderApprovalOverdue
        eval_time: 67m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420", status: awaiting_approval}
            exp_annotations:
              summary: A call is waiting for approval
              description: The oldest call awaiting approval on edge:8420 is 1h 6m 0s old.
              runbook: operating/troubleshooting.md#a-call-is-waiting-for-approval
      - {alertname: PostriderApprovalOverdue, eval_time: 80m}

  - name: an outage names its tool
    interval: 1m
    input_series:
      - series: postrider_tool_outage{instance="edge:8420", tool="pay"}
        values: 0x9 1x9 0
      - series: postrider_tool_outage{instance="edge:8420", tool="files.*"}
        values: 0x20
    alert_rule_test:
      - {alertname: PostriderToolUnreachable, eval_time: 9m}
      - {alertname: PostriderToolUnreachable, eval_time: 14m} # not yet for 5 minutes
      - alertname: PostriderToolUnreachable
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420", tool: pay}
            exp_annotations:
              summary: A tool is unreachable
              description: The node edge:8420 cannot reach the tool pay, so its calls wait.
              runbook: operating/troubleshooting.md#a-tool-is-unreachable
      - {alertname: PostriderToolUnreachable, eval_time: 20m}

  - name: relay lag fires once per node, with the age of its oldest record
    interval: 1m
    input_series:
      - series: postrider_outbox_oldest_pending_timestamp_seconds{instance="edge:8420", tenant="a"}
        values: 0 60x28 0
      - series: postrider_outbox_oldest_pending_timestamp_seconds{instance="edge:8420", tenant="b"}
        values: 0 0 120x27 0
      - series: postrider_outbox_oldest_pending_timestamp_seconds{instance="edge:8420", tenant="c"} # must not hide the other tenants
        values: 0x30
      - series: postrider_outbox_oldest_pending_timestamp_seconds{instance="edge:8421", tenant="a"}
        values: 0 60x28 0
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x30
    alert_rule_test:
      - {alertname: PostriderRelayLag, eval_time: 16m}
      - alertname: PostriderRelayLag
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420"}
            exp_annotations:
              summary: Records are not reaching the broker
              description: The oldest pending record on edge:8420 is 16m 0s old.
              runbook: operating/troubleshooting.md#records-stay-pending
      - {alertname: PostriderRelayLag, eval_time: 30m}

  - name: input lag fires for the agent that falls behind, and not for one that is idle or keeps up
    interval: 1m
    input_series:
      - series: postrider_inbox_oldest_due_timestamp_seconds{instance="edge:8420", agent="slow"}
        values: 0 60+12x18 0 # it consumes a fifth of its inputs
      - series: postrider_inbox_oldest_due_timestamp_seconds{instance="edge:8420", agent="busy"}
        values: 0 30+60x19
      - series: postrider_inbox_oldest_due_timestamp_seconds{instance="edge:8420", agent="idle"}
        values: 0x20
    alert_rule_test:
      - {alertname: PostriderInputLag, eval_time: 7m}
      - alertname: PostriderInputLag
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420", agent: slow}
            exp_annotations:
              summary: An agent is falling behind its inputs
              description: An input of agent slow on edge:8420 has been due for 5m 36s.
              runbook: operating/troubleshooting.md#an-agent-falls-behind
      - {alertname: PostriderInputLag, eval_time: 20m}

  - name: events that wait for their batch are no relay lag until the batch is overdue
    interval: 1m
    input_series:
      - series: postrider_outbox_oldest_pending_timestamp_seconds{instance="edge:8420", tenant="a"}
        values: 0 60x40
      - series: postrider_relay_batch_delay_seconds{instance="edge:8420"}
        values: 1800x41
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x41
    alert_rule_test:
      - {alertname: PostriderRelayLag, eval_time: 36m}
      - alertname: PostriderRelayLag
        eval_time: 37m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420"}
            exp_annotations:
              summary: Records are not reaching the broker
              description: The oldest pending record on edge:8420 is 36m 0s old.
              runbook: operating/troubleshooting.md#records-stay-pending

  - name: an empty or moving outbox has no relay lag
    interval: 1m
    input_series:
      - series: postrider_outbox_oldest_pending_timestamp_seconds{instance="idle", tenant="a"}
        values: 0x30
      - series: postrider_outbox_oldest_pending_timestamp_seconds{instance="busy", tenant="a"}
        values: 0 1+60x30
      - series: postrider_inputs_refused{instance="idle"}
        values: 0x30
      - series: postrider_inputs_refused{instance="busy"}
        values: 0x30
    alert_rule_test:
      - {alertname: PostriderRelayLag, eval_time: 30m}

  - name: unreceipted commands fire once for a node and its relay
    interval: 1m
    input_series:
      - series: postrider_outbox_unreceipted_records{instance="edge:8420"}
        values: 0x9 4x9 0
      - series: postrider_outbox_unreceipted_records{instance="edge:8421"}
        values: 0x9 4x9 0
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x20
    alert_rule_test:
      - {alertname: PostriderCommandsUnreceipted, eval_time: 9m}
      - {alertname: PostriderCommandsUnreceipted, eval_time: 14m} # not yet for 5 minutes
      - alertname: PostriderCommandsUnreceipted
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420"}
            exp_annotations:
              summary: Another node is not confirming commands
              description: "Commands of edge:8420 without a receipt after --receipt-timeout: 4."
              runbook: operating/troubleshooting.md#commands-do-not-reach-another-node
      - {alertname: PostriderCommandsUnreceipted, eval_time: 20m}

  - name: a fold is behind after an hour
    interval: 1m
    input_series:
      - series: postrider_outbox_fold_oldest_unconfirmed_timestamp_seconds{instance="edge:8420", fold="east"}
        values: 0 60x78 0
      - series: postrider_outbox_fold_oldest_unconfirmed_timestamp_seconds{instance="edge:8421", fold="east"}
        values: 0 60x78 0
      - series: postrider_outbox_fold_oldest_unconfirmed_timestamp_seconds{instance="edge:8420", fold="west"} # has confirmed everything
        values: 0x80
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x80
    alert_rule_test:
      - {alertname: PostriderFoldBehind, eval_time: 66m}
      - alertname: PostriderFoldBehind
        eval_time: 67m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420", fold: east}
            exp_annotations:
              summary: A fold is behind
              description: The fold east is 1h 6m 0s behind edge:8420.
              runbook: operating/troubleshooting.md#a-fold-is-behind
      - {alertname: PostriderFoldBehind, eval_time: 80m}

  - name: retention risk says whether records were deleted
    interval: 1m
    input_series:
      - series: postrider_outbox_fold_retention_risk{instance="edge:8420", fold="east"}
        values: 0x9 1x9 2x9 0
      - series: postrider_outbox_fold_retention_risk{instance="edge:8421", fold="east"}
        values: 0x9 1x9 2x9 0
      - series: postrider_outbox_fold_retention_risk{instance="edge:8420", fold="west"}
        values: 0x30
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x30
    alert_rule_test:
      - {alertname: PostriderFoldRetentionRisk, eval_time: 14m}
      - alertname: PostriderFoldRetentionRisk
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "edge:8420", fold: east}
            exp_annotations:
              summary: A fold may lose events to retention
              description: Retention on edge:8420 may have to delete records that the fold east has not confirmed.
              runbook: operating/troubleshooting.md#a-fold-is-behind
      - alertname: PostriderFoldRetentionRisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "edge:8420", fold: east}
            exp_annotations:
              summary: A fold may lose events to retention
              description: Retention on edge:8420 has deleted records that the fold east has not confirmed.
              runbook: operating/troubleshooting.md#a-fold-is-behind
      - {alertname: PostriderFoldRetentionRisk, eval_time: 30m}

  - name: an outage behind a bridge is reported by the node, and then by the fold
    interval: 1m
    input_series:
      - series: postrider_outbox_fold_overdue{instance="edge:8420", fold="east"}
        values: 0x9 1x9 0x10
      - series: postrider_outbox_fold_overdue{instance="edge:8421", fold="east"}
        values: 0x9 1x9 0x10
      - series: postrider_inputs_refused{instance="edge:8420"}
        values: 0x30
      - series: postrider_fold_lost_ranges{instance="hub:8422"}
        values: 0x19 2x9 0
    alert_rule_test:
      - {alertname: PostriderEventsUnconfirmed, eval_time: 10m}
      - alertname: PostriderEventsUnconfirmed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420", fold: east}
            exp_annotations:
              summary: No fold confirms a node's events
              description: Neither east nor another fold has confirmed events that edge:8420 has shipped.
              runbook: operating/troubleshooting.md#no-fold-confirms-the-events
      - {alertname: PostriderEventsUnconfirmed, eval_time: 20m}
      - {alertname: PostriderFoldLostEvents, eval_time: 20m}
      - alertname: PostriderFoldLostEvents
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422"}
            exp_annotations:
              summary: A fold has permanently lost events
              description: A node has deleted events before they reached the fold hub:8422.
              runbook: operating/troubleshooting.md#a-fold-has-lost-events
      - {alertname: PostriderFoldLostEvents, eval_time: 30m}

  - name: either connection to the device broker fires, once
    interval: 1m
    input_series:
      - series: postrider_device_connected{instance="edge:8420"}
        values: 1x4 0x9 1x5
      - series: postrider_device_inbound_connected{instance="edge:8420"}
        values: 0x9 1x10
    alert_rule_test:
      - {alertname: PostriderDeviceBrokerDown, eval_time: 1m}
      - alertname: PostriderDeviceBrokerDown
        eval_time: 3m
        exp_alerts: &deviceBrokerDown
          - exp_labels: {severity: critical, instance: "edge:8420"}
            exp_annotations:
              summary: A gateway cannot control its devices
              description: edge:8420 is not connected to its device broker.
              runbook: operating/troubleshooting.md#devices-do-not-respond
      - {alertname: PostriderDeviceBrokerDown, eval_time: 8m, exp_alerts: *deviceBrokerDown}
      - {alertname: PostriderDeviceBrokerDown, eval_time: 13m, exp_alerts: *deviceBrokerDown}
      - {alertname: PostriderDeviceBrokerDown, eval_time: 16m}

  - name: a fold that falls behind fires after five minutes
    interval: 1m
    input_series:
      - series: postrider_fold_falling_behind{instance="hub:8422"}
        values: 0x4 1x9 0x5
    alert_rule_test:
      - {alertname: PostriderFoldFallingBehind, eval_time: 9m}
      - alertname: PostriderFoldFallingBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422"}
            exp_annotations:
              summary: A fold keeps falling behind
              description: Messages arrive faster than the fold hub:8422 stores them.
              runbook: operating/troubleshooting.md#a-fold-keeps-falling-behind
      - {alertname: PostriderFoldFallingBehind, eval_time: 15m}

  - name: each kind of gap fires on its own
    interval: 1m
    input_series:
      - series: postrider_fold_incomplete_runs{instance="hub:8422"}
        values: 0x14 2x14 0x40
      - series: postrider_fold_undelivered_events{instance="hub:8422"}
        values: 0x34 1x14 0x20
      - series: postrider_fold_silent_nodes{instance="hub:8422"}
        values: 0x54 1x14 0
    alert_rule_test:
      - {alertname: PostriderFoldGaps, eval_time: 14m}
      - {alertname: PostriderFoldGaps, eval_time: 24m}
      - alertname: PostriderFoldGaps
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422"}
            exp_annotations:
              summary: A fold may lack events
              description: The fold hub:8422 has incomplete runs, undelivered events or silent nodes.
              runbook: operating/troubleshooting.md#events-are-missing-at-the-fold
      - alertname: PostriderFoldGaps
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422"}
            exp_annotations:
              summary: A fold may lack events
              description: The fold hub:8422 has incomplete runs, undelivered events or silent nodes.
              runbook: operating/troubleshooting.md#events-are-missing-at-the-fold
      - alertname: PostriderFoldGaps
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422"}
            exp_annotations:
              summary: A fold may lack events
              description: The fold hub:8422 has incomplete runs, undelivered events or silent nodes.
              runbook: operating/troubleshooting.md#events-are-missing-at-the-fold
      - {alertname: PostriderFoldGaps, eval_time: 70m}

  - name: a conflict fires for an hour, and a restart does not fire
    interval: 1m
    input_series:
      - series: postrider_fold_conflicts_total{instance="hub:8422"}
        values: 0x89 1x89 0x20
    alert_rule_test:
      - {alertname: PostriderFoldConflicts, eval_time: 30m} # the counter starts at 0
      - alertname: PostriderFoldConflicts
        eval_time: 91m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422"}
            exp_annotations:
              summary: A fold has conflicting events
              description: In the last hour, the fold hub:8422 received different events under the same key.
              runbook: operating/troubleshooting.md#the-fold-reports-conflicts
      - {alertname: PostriderFoldConflicts, eval_time: 155m}
      - {alertname: PostriderFoldConflicts, eval_time: 185m} # the counter was reset

  - name: a conflict before the first scrape fires, and a gap in the scrapes does not
    interval: 1m
    input_series:
      - series: postrider_fold_conflicts_total{instance="hub:8422"}
        values: _x10 1x79 stale _x19 1x90
    alert_rule_test:
      - alertname: PostriderFoldConflicts
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422"}
            exp_annotations:
              summary: A fold has conflicting events
              description: In the last hour, the fold hub:8422 received different events under the same key.
              runbook: operating/troubleshooting.md#the-fold-reports-conflicts
      - {alertname: PostriderFoldConflicts, eval_time: 75m}
      - {alertname: PostriderFoldConflicts, eval_time: 160m} # an hour after the gap

  - name: PostgreSQL lags only while an old change is pending
    interval: 1m
    input_series:
      - series: postrider_postgres_oldest_pending_timestamp_seconds{instance="hub:8422"}
        values: 0 60x28 0
      - series: postrider_postgres_oldest_pending_timestamp_seconds{instance="idle"}
        values: 0x30
      - series: postrider_postgres_oldest_pending_timestamp_seconds{instance="busy"}
        values: 0 1+60x30
    alert_rule_test:
      - {alertname: PostriderPostgresLag, eval_time: 16m}
      - alertname: PostriderPostgresLag
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422"}
            exp_annotations:
              summary: PostgreSQL is behind
              description: PostgreSQL is 16m 0s behind the fold hub:8422.
              runbook: operating/troubleshooting.md#postgresql-is-behind
      - {alertname: PostriderPostgresLag, eval_time: 30m}

  - name: fenced partitions fire unless the fold is restarted in time
    interval: 1m
    input_series:
      - series: postrider_postgres_fenced_partitions{instance="hub:8422"}
        values: 0x19 8x19 0
      - series: postrider_postgres_fenced_partitions{instance="moved"}
        values: 0x24 8x9 0x5
    alert_rule_test:
      - {alertname: PostriderPostgresFenced, eval_time: 34m}
      - alertname: PostriderPostgresFenced
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422"}
            exp_annotations:
              summary: Two folds claim the same partitions
              description: "Partitions of hub:8422 that another fold has taken over: 8."
              runbook: operating/troubleshooting.md#two-folds-claim-the-same-partitions
      - {alertname: PostriderPostgresFenced, eval_time: 40m}

  - name: a refill of PostgreSQL fires for an hour
    interval: 1m
    input_series:
      - series: postrider_postgres_refills_total{instance="hub:8422"}
        values: 0x69 1x70
    alert_rule_test:
      - {alertname: PostriderPostgresRefilled, eval_time: 69m}
      - alertname: PostriderPostgresRefilled
        eval_time: 72m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422"}
            exp_annotations:
              summary: PostgreSQL has lost rows
              description: The fold hub:8422 has found the table postrider.events emptied or replaced.
              runbook: operating/troubleshooting.md#postgresql-has-lost-rows
      - {alertname: PostriderPostgresRefilled, eval_time: 135m}

  - name: PostgreSQL lacks pruned events
    interval: 1m
    input_series:
      - series: postrider_postgres_missing_events{instance="hub:8422"}
        values: 0x9 12x9 0
    alert_rule_test:
      - {alertname: PostriderPostgresMissingEvents, eval_time: 9m}
      - {alertname: PostriderPostgresMissingEvents, eval_time: 14m} # not yet for 5 minutes
      - alertname: PostriderPostgresMissingEvents
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422"}
            exp_annotations:
              summary: PostgreSQL lacks pruned events
              description: "Events that the fold hub:8422 has pruned and PostgreSQL lacks: 12."
              runbook: operating/troubleshooting.md#postgresql-lacks-pruned-events
      - {alertname: PostriderPostgresMissingEvents, eval_time: 20m}

  - name: a node is low on disk space, refuses inputs, and recovers
    interval: 1m
    input_series:
      - series: postrider_fold_node_problem{instance="hub:8422",node="gw-7",check="inputs",status="degraded"}
        values: 1x19 stale
      - series: postrider_fold_node_problem{instance="hub:8422",node="gw-7",check="inputs",status="refusing"}
        values: _x20 1x19 stale
    alert_rule_test:
      - {alertname: PostriderNodeDegraded, eval_time: 14m}
      - alertname: PostriderNodeDegraded
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422", node: gw-7, check: inputs, status: degraded}
            exp_annotations:
              summary: A node reports a problem
              description: The check inputs of node gw-7 is degraded. The fold has the reason, in its console and in postrider fold nodes.
              runbook: operating/troubleshooting.md#a-node-reports-a-problem
      - {alertname: PostriderNodeFailing, eval_time: 20m}
      - alertname: PostriderNodeFailing
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422", node: gw-7, check: inputs, status: refusing}
            exp_annotations:
              summary: A node refuses inputs or has stopped working
              description: The check inputs of node gw-7 fails. The fold has the reason, in its console and in postrider fold nodes.
              runbook: operating/troubleshooting.md#a-node-reports-a-problem
      - {alertname: PostriderNodeDegraded, eval_time: 39m}
      - {alertname: PostriderNodeFailing, eval_time: 40m}

  - name: a gateway dies, one restarts, and one is meant to be offline
    interval: 1m
    input_series:
      - series: postrider_fold_node_last_seen_timestamp_seconds{instance="hub:8422",node="gw-7"}
        values: 60x19 stale
      - series: postrider_fold_node_last_seen_timestamp_seconds{instance="hub:8422",node="gw-8"}
        values: 60x2 stale
      - series: postrider_fold_node_last_seen_timestamp_seconds{instance="hub:8422",node="robot-1",link="intermittent"}
        values: 60x10100
    alert_rule_test:
      - {alertname: PostriderNodeOffline, eval_time: 4m}
      - alertname: PostriderNodeOffline
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422", node: gw-7}
            exp_annotations:
              summary: A node is offline
              description: Node gw-7 is not connected to the broker, or does not answer the fold.
              runbook: operating/troubleshooting.md#a-node-is-offline
      - {alertname: PostriderNodeOffline, eval_time: 20m}
      - {alertname: PostriderNodeLongOffline, eval_time: 7d}
      - alertname: PostriderNodeLongOffline
        eval_time: 7d10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422", node: robot-1, link: intermittent}
            exp_annotations:
              summary: A node has not come back
              description: Node robot-1 may be offline at times, but has not been seen for over a week.
              runbook: operating/troubleshooting.md#a-node-is-offline

  - name: a node that a new fold has never seen gets a week too
    interval: 1m
    input_series:
      - series: postrider_fold_node_last_seen_timestamp_seconds{instance="hub:8422",node="robot-2",link="intermittent"}
        values: 0x10100
    alert_rule_test:
      - {alertname: PostriderNodeLongOffline, eval_time: 7d}
      - alertname: PostriderNodeLongOffline
        eval_time: 7d10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422", node: robot-2, link: intermittent}
            exp_annotations:
              summary: A node has not come back
              description: Node robot-2 may be offline at times, but has not been seen for over a week.
              runbook: operating/troubleshooting.md#a-node-is-offline

  - name: runs and calls wait on a node that only the fold sees
    interval: 1m
    input_series:
      - series: postrider_fold_node_oldest_wait_timestamp_seconds{instance="hub:8422",node="gw-7",kind="paused"}
        values: _ 60x78 stale
      - series: postrider_fold_node_oldest_wait_timestamp_seconds{instance="hub:8422",node="gw-7",kind="uncertain"}
        values: _ 60x78 stale
      - series: postrider_fold_node_oldest_wait_timestamp_seconds{instance="hub:8422",node="gw-7",kind="awaiting_approval"}
        values: _ 60x78 stale
      - series: postrider_fold_node_oldest_wait_timestamp_seconds{instance="hub:8422",node="gw-7",kind="pending_failure"}
        values: _ 60x78 stale
      - series: postrider_fold_node_oldest_wait_timestamp_seconds{instance="hub:8422",node="busy",kind="awaiting_approval"}
        values: 0+60x80
      - series: postrider_fold_node_oldest_wait_timestamp_seconds{instance="hub:8422",node="busy",kind="pending_failure"}
        values: 0+60x80
    alert_rule_test:
      - {alertname: PostriderNodeRunsPaused, eval_time: 5m}
      - alertname: PostriderNodeRunsPaused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422", node: gw-7, kind: paused}
            exp_annotations:
              summary: A run is paused
              description: A run on node gw-7 is paused. It takes no steps until an operator acts.
              runbook: operating/troubleshooting.md#a-run-is-paused
      - {alertname: PostriderNodeCallsUncertain, eval_time: 5m}
      - alertname: PostriderNodeCallsUncertain
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422", node: gw-7, kind: uncertain}
            exp_annotations:
              summary: A call is uncertain
              description: A call on node gw-7 has an unknown outcome. Resolve or retry it.
              runbook: operating/troubleshooting.md#a-call-is-uncertain
      - {alertname: PostriderNodeFailurePending, eval_time: 7m}
      - alertname: PostriderNodeFailurePending
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422", node: gw-7, kind: pending_failure}
            exp_annotations:
              summary: A run waits although a part of it has failed
              description: A workflow on node gw-7 learns of a failure only when its other waits end.
              runbook: operating/troubleshooting.md#a-failure-is-pending
      - {alertname: PostriderNodeApprovalOverdue, eval_time: 66m}
      - alertname: PostriderNodeApprovalOverdue
        eval_time: 67m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422", node: gw-7, kind: awaiting_approval}
            exp_annotations:
              summary: A call is waiting for approval
              description: A call on node gw-7 has awaited approval for 1h 6m 0s.
              runbook: operating/troubleshooting.md#a-call-is-waiting-for-approval
      - {alertname: PostriderNodeApprovalOverdue, eval_time: 80m}

  - name: a node reports dead letters to the fold
    interval: 1m
    input_series:
      - series: postrider_fold_node_dead_letters{instance="hub:8422",node="gw-7"}
        values: 1x2 5x9 stale
    alert_rule_test:
      - {alertname: PostriderNodeDeadLetters, eval_time: 4m}
      - alertname: PostriderNodeDeadLetters
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "hub:8422", node: gw-7}
            exp_annotations:
              summary: A node has dead letters
              description: "Dead letters on node gw-7: 5. Requeue or drop them."
              runbook: operating/troubleshooting.md#there-are-dead-letters
      - {alertname: PostriderNodeDeadLetters, eval_time: 13m}

  - name: more nodes have trouble than a fold has series
    interval: 1m
    input_series:
      - series: postrider_fold_omitted_node_series{instance="hub:8422"}
        values: 0x9 40x9
    alert_rule_test:
      - {alertname: PostriderNodesOmitted, eval_time: 14m}
      - alertname: PostriderNodesOmitted
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422"}
            exp_annotations:
              summary: Too many nodes have trouble
              description: The fold hub:8422 leaves out 40 series, so some nodes get no alert.
              runbook: operating/troubleshooting.md#too-many-nodes-have-trouble

  - name: the disk budget is exceeded
    interval: 1m
    input_series:
      - series: postrider_disk_budget_exceeded{instance="edge:8420"}
        values: 0x9 1x19 0
    alert_rule_test:
      - {alertname: PostriderDiskBudgetExceeded, eval_time: 24m}
      - alertname: PostriderDiskBudgetExceeded
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, instance: "edge:8420"}
            exp_annotations:
              summary: The disk budget is exceeded
              description: The data that edge:8420 must keep does not fit into --max-disk.
              runbook: operating/troubleshooting.md#disk-space-is-low
      - {alertname: PostriderDiskBudgetExceeded, eval_time: 30m}

  - name: a lost broker counts for nodes that get inputs from it
    interval: 1m
    input_series:
      - series: postrider_inbound_connected{instance="edge:8420"}
        values: 1 0 0 1x6 0x9 1
      - series: postrider_inbound_subscriptions{instance="edge:8420"}
        values: 2x20
      - series: postrider_inbound_connected{instance="old:8420"}
        values: 1 0 0 1x6 0x9 1
      - series: postrider_inbound_connected{instance="public:8420"}
        values: 1 0 0 1x6 0x9 1
      - series: postrider_inbound_subscriptions{instance="public:8420"}
        values: 1x20
      - series: postrider_device_inbound_connected{instance="public:8420"}
        values: 1x20
    alert_rule_test:
      - {alertname: PostriderBrokerDown, eval_time: 2m} # a reconnect
      - {alertname: PostriderBrokerDown, eval_time: 14m}
      - alertname: PostriderBrokerDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "edge:8420"}
            exp_annotations:
              summary: A node receives no inputs from its broker
              description: edge:8420 is not subscribed at its broker.
              runbook: operating/troubleshooting.md#the-broker-is-disconnected
          - exp_labels: {severity: critical, instance: "old:8420"}
            exp_annotations:
              summary: A node receives no inputs from its broker
              description: old:8420 is not subscribed at its broker.
              runbook: operating/troubleshooting.md#the-broker-is-disconnected
          - exp_labels: {severity: critical, instance: "public:8420"}
            exp_annotations:
              summary: A node receives no inputs from its broker
              description: public:8420 is not subscribed at its broker.
              runbook: operating/troubleshooting.md#the-broker-is-disconnected
      - {alertname: PostriderBrokerDown, eval_time: 20m}

  - name: a lost broker does not count without subscriptions, or on an intermittent link
    interval: 1m
    input_series:
      - series: postrider_inputs_refused{instance="no-relay:8420"}
        values: 0x20
      - series: postrider_inbound_connected{instance="edge:8420"}
        values: 0x20
      - series: postrider_inbound_subscriptions{instance="edge:8420"}
        values: 0x20
      - series: postrider_inbound_connected{instance="ship:8420", link="intermittent"}
        values: 0x20
      - series: postrider_inbound_subscriptions{instance="ship:8420", link="intermittent"}
        values: 1x20
    alert_rule_test:
      - {alertname: PostriderBrokerDown, eval_time: 20m}

  - name: a fold loses its broker
    interval: 1m
    input_series:
      - series: postrider_fold_connected{instance="hub:8422"}
        values: 1 0 0 1x6 0x9 1
      - series: postrider_fold_connected{instance="ship:8422", link="intermittent"}
        values: 0x20
    alert_rule_test:
      - {alertname: PostriderFoldBrokerDown, eval_time: 2m} # a reconnect
      - {alertname: PostriderFoldBrokerDown, eval_time: 14m}
      - alertname: PostriderFoldBrokerDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "hub:8422"}
            exp_annotations:
              summary: A fold receives no events
              description: The fold hub:8422 is not subscribed at its broker, so it cannot report on any node.
              runbook: operating/troubleshooting.md#the-broker-is-disconnected
      - {alertname: PostriderFoldBrokerDown, eval_time: 20m}
