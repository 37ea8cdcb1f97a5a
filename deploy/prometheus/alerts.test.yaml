# Run with: promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]

tests:
  - name: a server is missing only when the last one has gone, even if the portal still runs
    interval: 1m
    input_series:
      - { series: 'weir_ingest_waiting{instance="a"}', values: "0x4 stale" }
      - { series: 'weir_ingest_waiting{instance="b"}', values: "0x9 stale" }
      - { series: 'weir_streams_active{instance="portal"}', values: "0x20" }
    alert_rule_test:
      - { alertname: WeirServerMissing, eval_time: 11m, exp_alerts: [] }
      - alertname: WeirServerMissing
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "No Weir server is running, so no event is accepted."
              runbook_url: docs/operating/runbook.md#no-server-is-running

  - name: the database is filling from 80% of its capacity, however many workers measure it
    interval: 1m
    input_series:
      - { series: 'weir_database_size{instance="a"}', values: "79x19 80x20" }
      - { series: 'weir_database_size{instance="b"}', values: "79x40" }
      - { series: 'weir_database_capacity{instance="a"}', values: "100x40" }
    alert_rule_test:
      - { alertname: WeirDatabaseFilling, eval_time: 34m, exp_alerts: [] }
      - alertname: WeirDatabaseFilling
        eval_time: 35m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "The database takes 80% of its capacity."
              runbook_url: docs/operating/runbook.md#the-database-is-filling-up

  - name: failures to publish count, and invalid events do not
    interval: 1m
    input_series:
      - { series: 'weir_ingest_events_total{outcome="accepted"}', values: "0+60x40" }
      - { series: 'weir_ingest_events_total{outcome="MALFORMED"}', values: "0+60x40" }
      - { series: 'weir_ingest_events_total{outcome="PRODUCER_UNAVAILABLE"}', values: "0x15 40+40x24" }
    alert_rule_test:
      - { alertname: WeirIngestFailing, eval_time: 15m, exp_alerts: [] }
      - alertname: WeirIngestFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "25% of events cannot be published to the event log."
              runbook_url: docs/operating/runbook.md#events-are-not-accepted

  - name: a dependency is unavailable only when no server can use it, and no event needs to arrive
    interval: 1m
    input_series:
      - { series: 'weir_dependency_up{dependency="postgresql", instance="a"}', values: "0x20" }
      - { series: 'weir_dependency_up{dependency="postgresql", instance="b"}', values: "1x9 0x10" }
      - { series: 'weir_dependency_up{dependency="event_log", instance="a"}', values: "1x14 0x5" }
    alert_rule_test:
      - { alertname: WeirPostgresUnavailable, eval_time: 11m, exp_alerts: [] }
      - { alertname: WeirEventLogUnavailable, eval_time: 16m, exp_alerts: [] }
      - alertname: WeirPostgresUnavailable
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "No server can use PostgreSQL."
              runbook_url: docs/operating/runbook.md#postgresql-is-unavailable
      - alertname: WeirEventLogUnavailable
        eval_time: 17m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "No server can use the event log, so no event is accepted."
              runbook_url: docs/operating/runbook.md#events-are-not-accepted

  - name: one slow partition is lag, and a short spike is not
    interval: 1m
    input_series:
      - { series: 'weir_consumer_oldest_age{group="g", partition="0"}', values: "0x30" }
      - { series: 'weir_consumer_oldest_age{group="g", partition="1"}', values: "0 400 400 400 0x6 600x19" }
    alert_rule_test:
      - { alertname: WeirConsumerLagging, eval_time: 3m, exp_alerts: [] }
      - { alertname: WeirConsumerLagging, eval_time: 10m, exp_alerts: [] }
      - alertname: WeirConsumerLagging
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, group: g }
            exp_annotations:
              summary: "An event has waited 10m 0s to be stored."
              runbook_url: docs/operating/runbook.md#events-are-not-stored

  - name: failed partitions are summed across workers
    interval: 1m
    input_series:
      - { series: 'weir_consumer_partitions{group="g", state="assigned", instance="a"}', values: "5x10" }
      - { series: 'weir_consumer_partitions{group="g", state="failed", instance="a"}', values: "0x4 1x5" }
      - { series: 'weir_consumer_partitions{group="g", state="failed", instance="b"}', values: "0x4 2x5" }
    alert_rule_test:
      - { alertname: WeirPartitionFailed, eval_time: 4m, exp_alerts: [] }
      - alertname: WeirPartitionFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: critical, group: g }
            exp_annotations:
              summary: "Failed partitions of the event log: 3. Their events are not being stored."
              runbook_url: docs/operating/runbook.md#a-partition-has-failed

  - name: a gap alerts for an hour
    interval: 1m
    input_series:
      - { series: 'weir_persist_gaps_total{topic="t"}', values: "0x90 7x90" }
    alert_rule_test:
      - { alertname: WeirGapDetected, eval_time: 90m, exp_alerts: [] }
      - alertname: WeirGapDetected
        eval_time: 92m
        exp_alerts:
          - exp_labels: { severity: critical, topic: t }
            exp_annotations:
              summary: "Records of t were skipped without being stored."
              runbook_url: docs/operating/runbook.md#there-is-a-gap
      - { alertname: WeirGapDetected, eval_time: 155m, exp_alerts: [] }

  - name: a gap found before the worker's first scrape alerts too
    interval: 1m
    input_series:
      - { series: 'weir_persist_gaps_total{topic="t"}', values: "_x90 7x90" }
    alert_rule_test:
      - alertname: WeirGapDetected
        eval_time: 91m
        exp_alerts:
          - exp_labels: { severity: critical, topic: t }
            exp_annotations:
              summary: "Records of t were skipped without being stored."
              runbook_url: docs/operating/runbook.md#there-is-a-gap
      - { alertname: WeirGapDetected, eval_time: 155m, exp_alerts: [] }

  - name: a loss alerts until it is acknowledged, and is not counted once per worker
    interval: 1m
    input_series:
      - { series: 'weir_losses_unacknowledged{topic="t",instance="a"}', values: "0x10 1x300 0x10" }
      - { series: 'weir_losses_unacknowledged{topic="t",instance="b"}', values: "0x10 1x300 0x10" }
    alert_rule_test:
      - { alertname: WeirEventsMayBeLost, eval_time: 10m, exp_alerts: [] }
      - alertname: WeirEventsMayBeLost
        eval_time: 300m
        exp_alerts:
          - exp_labels: { severity: critical, topic: t }
            exp_annotations:
              summary: "t may have lost events, and nobody has acknowledged the loss."
              runbook_url: docs/operating/runbook.md#events-may-be-lost
      - { alertname: WeirEventsMayBeLost, eval_time: 315m, exp_alerts: [] }

  - name: dead letters alert until they are resolved, and are not counted once per process
    interval: 1m
    input_series:
      - { series: 'weir_dead_letters_unresolved{instance="a"}', values: "0 2x29 0x9" }
      - { series: 'weir_dead_letters_unresolved{instance="b"}', values: "0 2x29 0x9" }
    alert_rule_test:
      - { alertname: WeirDeadLetters, eval_time: 10m, exp_alerts: [] }
      - alertname: WeirDeadLetters
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Unresolved dead letters: 2."
              runbook_url: docs/operating/runbook.md#there-are-dead-letters
      - { alertname: WeirDeadLetters, eval_time: 35m, exp_alerts: [] }

  - name: rows in the default partition alert
    interval: 1m
    input_series:
      - { series: weir_store_default_partition_rows, values: "0x19 4x20" }
    alert_rule_test:
      - { alertname: WeirDefaultPartitionRows, eval_time: 19m, exp_alerts: [] }
      - alertname: WeirDefaultPartitionRows
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Rows in the default table partition: 4."
              runbook_url: docs/operating/runbook.md#rows-are-in-the-default-partition

  - name: two table partitions ahead are enough, and one is not
    interval: 1m
    input_series:
      - { series: weir_store_partitions_ahead, values: "2x89 1x90" }
    alert_rule_test:
      - { alertname: WeirTablePartitionsMissing, eval_time: 89m, exp_alerts: [] }
      - alertname: WeirTablePartitionsMissing
        eval_time: 160m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Table partitions for future events are not being created."
              runbook_url: docs/operating/runbook.md#rows-are-in-the-default-partition

  - name: each role alerts when the last worker has gone
    interval: 1m
    input_series:
      - { series: 'weir_consumer_partitions{state="assigned"}', values: "12x19 stale" }
      - { series: weir_store_terms_pending, values: "0x19 stale" }
      - { series: weir_store_partitions_ahead, values: "3x19 stale" }
      - { series: weir_deliveries_workers, values: "1x19 0x20" }
      - { series: 'weir_subscriptions{state="active"}', values: "1x40" }
      - { series: 'weir_outbox_relays{outbox="shop"}', values: "1x19 0x20" }
    alert_rule_test:
      - { alertname: WeirWorkerMissing, eval_time: 24m, exp_alerts: [] }
      - alertname: WeirWorkerMissing
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: critical, role: persist }
            exp_annotations:
              summary: "No worker is storing events."
              runbook_url: docs/operating/runbook.md#a-worker-is-missing
          - exp_labels: { severity: critical, role: deliver }
            exp_annotations:
              summary: "No worker is sending webhooks."
              runbook_url: docs/operating/runbook.md#a-worker-is-missing
          - exp_labels: { severity: critical, role: relay, outbox: shop }
            exp_annotations:
              summary: "No worker is relaying the outbox shop."
              runbook_url: docs/operating/runbook.md#a-worker-is-missing
          - exp_labels: { severity: warning, role: index }
            exp_annotations:
              summary: "No worker is merging search terms, so searches slow down."
              runbook_url: docs/operating/runbook.md#a-worker-is-missing
          - exp_labels: { severity: warning, role: maintain }
            exp_annotations:
              summary: "No worker is maintaining the database."
              runbook_url: docs/operating/runbook.md#a-worker-is-missing

  - name: without subscriptions or outboxes, no worker needs to deliver or relay
    interval: 1m
    input_series:
      - { series: 'weir_consumer_partitions{state="assigned"}', values: "12x30" }
      - { series: weir_store_terms_pending, values: "0x30" }
      - { series: weir_store_partitions_ahead, values: "3x30" }
      - { series: weir_deliveries_workers, values: "0x30" }
      - { series: 'weir_subscriptions{state="active"}', values: "0x30" }
    alert_rule_test:
      - { alertname: WeirWorkerMissing, eval_time: 30m, exp_alerts: [] }

  - name: OpenSearch needs no index role, and alerts for its replicas and primaries
    interval: 1m
    input_series:
      - { series: 'weir_consumer_partitions{state="assigned"}', values: "12x30" }
      - { series: weir_opensearch_indices, values: "4x30" }
      - { series: 'weir_opensearch_status{status="yellow"}', values: "1x20 0x9" }
      - { series: 'weir_opensearch_status{status="red"}', values: "0x20 1x9" }
    alert_rule_test:
      - { alertname: WeirWorkerMissing, eval_time: 30m, exp_alerts: [] }
      - { alertname: WeirOpenSearchUnavailable, eval_time: 20m, exp_alerts: [] }
      - alertname: WeirOpenSearchReplicaMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "A replica in OpenSearch is missing."
              runbook_url: docs/operating/runbook.md#opensearch-is-unavailable
      - alertname: WeirOpenSearchUnavailable
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "OpenSearch is unreachable or has lost a primary shard, so some events cannot be stored, delivered or searched yet."
              runbook_url: docs/operating/runbook.md#opensearch-is-unavailable

  - name: an outbox is unavailable only if no server can read it
    interval: 1m
    input_series:
      - { series: 'weir_outbox_up{outbox="shop", instance="a"}', values: "0x20" }
      - { series: 'weir_outbox_up{outbox="shop", instance="b"}', values: "1x9 0x10" }
    alert_rule_test:
      - { alertname: WeirOutboxUnavailable, eval_time: 9m, exp_alerts: [] }
      - alertname: WeirOutboxUnavailable
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, outbox: shop }
            exp_annotations:
              summary: "No server can read the outbox shop."
              runbook_url: docs/operating/runbook.md#an-outbox-has-a-backlog

  - name: outbox alerts name the outbox
    interval: 1m
    input_series:
      - { series: 'weir_outbox_oldest_age{outbox="shop"}', values: "0+60x20" }
      - { series: 'weir_outbox_oldest_age{outbox="billing"}', values: "30x20" }
      - { series: 'weir_outbox_poisoned{outbox="shop"}', values: "0x20" }
      - { series: 'weir_outbox_poisoned{outbox="billing"}', values: "3x20" }
    alert_rule_test:
      - { alertname: WeirOutboxBacklog, eval_time: 10m, exp_alerts: [] }
      - alertname: WeirOutboxBacklog
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical, outbox: shop }
            exp_annotations:
              summary: "An entry of the outbox shop has waited 15m 0s."
              runbook_url: docs/operating/runbook.md#an-outbox-has-a-backlog
      - alertname: WeirOutboxPoisoned
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, outbox: billing }
            exp_annotations:
              summary: "Poisoned entries in the outbox billing: 3."
              runbook_url: docs/operating/runbook.md#an-outbox-has-poisoned-entries

  - name: failing subscriptions alert, unless they are paused
    interval: 1m
    input_series:
      - { series: 'weir_subscriptions_open_circuits{state="paused"}', values: "5x40" }
      - { series: 'weir_subscriptions_open_circuits{state="active"}', values: "0x19 1x20" }
      - { series: 'weir_subscriptions{state="paused"}', values: "5x40" }
      - { series: 'weir_subscriptions{state="disabled"}', values: "0x19 2x20" }
      - { series: 'weir_deliveries_oldest_age{state="paused"}', values: "90000x40" }
      - { series: 'weir_deliveries_oldest_age{state="active"}', values: "60x19 25200x20" }
      - { series: 'weir_deliveries_failed{state="paused"}', values: "5x40" }
      - { series: 'weir_deliveries_failed{state="active"}', values: "0x19 10x20" }
    alert_rule_test:
      - { alertname: WeirDeliveriesFailed, eval_time: 19m, exp_alerts: [] }
      - alertname: WeirDeliveriesFailed
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Deliveries that failed in the last 24 hours and were not retried: 10."
              runbook_url: docs/operating/runbook.md#a-subscription-is-failing
      - { alertname: WeirSubscriptionFailing, eval_time: 19m, exp_alerts: [] }
      - { alertname: WeirSubscriptionDisabled, eval_time: 19m, exp_alerts: [] }
      - { alertname: WeirDeliveriesDelayed, eval_time: 19m, exp_alerts: [] }
      - alertname: WeirSubscriptionFailing
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Subscriptions with an open circuit: 1."
              runbook_url: docs/operating/runbook.md#a-subscription-is-failing
      - alertname: WeirSubscriptionDisabled
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Disabled subscriptions: 2."
              runbook_url: docs/operating/runbook.md#a-subscription-is-failing
      - alertname: WeirDeliveriesDelayed
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "A delivery has waited 7h 0m 0s."
              runbook_url: docs/operating/runbook.md#a-subscription-is-failing

  - name: a late subscription has one alert, however many servers report it
    interval: 1m
    input_series:
      - { series: 'weir_subscription_late{subscription="orders",instance="a"}', values: "0x9 7x10" }
      - { series: 'weir_subscription_late{subscription="orders",instance="b"}', values: "0x9 7x10" }
      - { series: 'weir_subscription_late{subscription="mailer",instance="a"}', values: "0x20" }
    alert_rule_test:
      - { alertname: WeirSubscriptionLate, eval_time: 9m, exp_alerts: [] }
      - alertname: WeirSubscriptionLate
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning, subscription: orders }
            exp_annotations:
              summary: "Late deliveries of the subscription orders: 7."
              runbook_url: docs/operating/runbook.md#deliveries-are-late

  - name: each expectation that is not met has an alert
    interval: 1m
    input_series:
      - { series: 'weir_subscription_silent{subscription="usage"}', values: "0x9 1x10" }
      - { series: 'weir_subscription_overdue{subscription="usage"}', values: "0x20" }
      - { series: 'weir_subscription_overdue{subscription="invoices"}', values: "0x9 108x10" }
    alert_rule_test:
      - { alertname: WeirSubscriptionSilent, eval_time: 9m, exp_alerts: [] }
      - alertname: WeirSubscriptionSilent
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning, subscription: usage }
            exp_annotations:
              summary: "The events that the subscription usage expects have stopped coming."
              runbook_url: docs/operating/runbook.md#an-expected-event-has-not-come
      - alertname: WeirSubscriptionOverdue
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: warning, subscription: invoices }
            exp_annotations:
              summary: "Events of the subscription invoices without a follow-up: 108."
              runbook_url: docs/operating/runbook.md#an-expected-event-has-not-come

  - name: each kind of misconfigured worker has its own alert
    interval: 1m
    input_series:
      - { series: 'weir_deliveries_misconfigured_workers{cause="secret_keys"}', values: "0x20" }
      - { series: 'weir_deliveries_misconfigured_workers{cause="clock"}', values: "0x9 2x10" }
    alert_rule_test:
      - { alertname: WeirWorkerMisconfigured, eval_time: 12m, exp_alerts: [] }
      - alertname: WeirWorkerMisconfigured
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, cause: clock }
            exp_annotations:
              summary: "Workers that cannot sign webhooks correctly: 2. Cause: clock."
              runbook_url: docs/operating/runbook.md#a-worker-is-misconfigured
