# Alerts for one Weir installation. They select by metric name alone, so jobs can have any name.
groups:
  - name: weir-ingest
    rules:
      # Servers that are only for tenants, such as the portal's, do not report this metric.
      - alert: WeirServerMissing
        expr: absent(weir_ingest_waiting)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No Weir server is running, so no event is accepted."
          runbook_url: docs/operating/runbook.md#no-server-is-running

      - alert: WeirIngestFailing
        expr: |
          sum(rate(weir_ingest_events_total{outcome=~"PRODUCER_UNAVAILABLE|PUBLISH_OUTCOME_UNKNOWN"}[5m]))
            / sum(rate(weir_ingest_events_total[5m])) > 0.05
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of events cannot be published to the event log."
          runbook_url: docs/operating/runbook.md#events-are-not-accepted

      # A load balancer sends nothing to servers that are not ready, so WeirIngestFailing may have no failures to count.
      - alert: WeirEventLogUnavailable
        expr: max(weir_dependency_up{dependency="event_log"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No server can use the event log, so no event is accepted."
          runbook_url: docs/operating/runbook.md#events-are-not-accepted

  - name: weir-storage
    rules:
      - alert: WeirPostgresUnavailable
        expr: max(weir_dependency_up{dependency="postgresql"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No server can use PostgreSQL."
          runbook_url: docs/operating/runbook.md#postgresql-is-unavailable

      - alert: WeirConsumerLagging
        expr: max by (group) (weir_consumer_oldest_age) > 300
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "An event has waited {{ $value | humanizeDuration }} to be stored."
          runbook_url: docs/operating/runbook.md#events-are-not-stored

      - alert: WeirPartitionFailed
        expr: sum by (group) (weir_consumer_partitions{state="failed"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Failed partitions of the event log: {{ $value }}. Their events are not being stored."
          runbook_url: docs/operating/runbook.md#a-partition-has-failed

      # A worker usually finds a gap before its first scrape, and increase() cannot see a counter's first value.
      - alert: WeirGapDetected
        expr: |
          sum by (topic) (
            increase(weir_persist_gaps_total[1h]) > 0
            or (weir_persist_gaps_total > 0 unless last_over_time(weir_persist_gaps_total[1h] offset 1h))
          )
        labels: { severity: critical }
        annotations:
          summary: "Records of {{ $labels.topic }} were skipped without being stored."
          runbook_url: docs/operating/runbook.md#there-is-a-gap

      - alert: WeirEventsMayBeLost
        expr: max by (topic) (weir_losses_unacknowledged) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.topic }} may have lost events, and nobody has acknowledged the loss."
          runbook_url: docs/operating/runbook.md#events-may-be-lost

      - alert: WeirDeadLetters
        expr: max(weir_dead_letters_unresolved) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Unresolved dead letters: {{ $value }}."
          runbook_url: docs/operating/runbook.md#there-are-dead-letters

      - alert: WeirDatabaseFilling
        expr: max(weir_database_size) / min(weir_database_capacity) >= 0.8
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The database takes {{ $value | humanizePercentage }} of its capacity."
          runbook_url: docs/operating/runbook.md#the-database-is-filling-up

      - alert: WeirDefaultPartitionRows
        expr: max(weir_store_default_partition_rows) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Rows in the default table partition: {{ $value }}."
          runbook_url: docs/operating/runbook.md#rows-are-in-the-default-partition

      # Three weeks or months, or seven days, are normal, and one fewer on the first day of a partition.
      - alert: WeirTablePartitionsMissing
        expr: max(weir_store_partitions_ahead) < 2
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Table partitions for future events are not being created."
          runbook_url: docs/operating/runbook.md#rows-are-in-the-default-partition

      - alert: WeirOpenSearchUnavailable
        expr: max(weir_opensearch_status{status=~"red|unreachable"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "OpenSearch is unreachable or has lost a primary shard, so some events cannot be stored, delivered or searched yet."
          runbook_url: docs/operating/runbook.md#opensearch-is-unavailable

      - alert: WeirOpenSearchReplicaMissing
        expr: max(weir_opensearch_status{status="yellow"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A replica in OpenSearch is missing."
          runbook_url: docs/operating/runbook.md#opensearch-is-unavailable

  - name: weir-workers
    rules:
      - alert: WeirWorkerMissing
        expr: absent(weir_consumer_partitions)
        for: 5m
        labels: { severity: critical, role: persist }
        annotations:
          summary: "No worker is storing events."
          runbook_url: docs/operating/runbook.md#a-worker-is-missing

      - alert: WeirWorkerMissing
        expr: max(weir_deliveries_workers) == 0 and (sum(weir_subscriptions) > 0 or max(weir_tenants_subscribed) > 0)
        for: 5m
        labels: { severity: critical, role: deliver }
        annotations:
          summary: "No worker is sending webhooks."
          runbook_url: docs/operating/runbook.md#a-worker-is-missing

      - alert: WeirWorkerMissing
        expr: max by (outbox) (weir_outbox_relays) == 0
        for: 5m
        labels: { severity: critical, role: relay }
        annotations:
          summary: "No worker is relaying the outbox {{ $labels.outbox }}."
          runbook_url: docs/operating/runbook.md#a-worker-is-missing

      - alert: WeirWorkerMissing
        expr: absent(weir_store_terms_pending) and absent(weir_opensearch_status)
        for: 15m
        labels: { severity: warning, role: index }
        annotations:
          summary: "No worker is merging search terms, so searches slow down."
          runbook_url: docs/operating/runbook.md#a-worker-is-missing

      - alert: WeirWorkerMissing
        expr: absent(weir_store_partitions_ahead) and absent(weir_opensearch_indices)
        for: 15m
        labels: { severity: warning, role: maintain }
        annotations:
          summary: "No worker is maintaining the database."
          runbook_url: docs/operating/runbook.md#a-worker-is-missing

      - alert: WeirWorkerMisconfigured
        expr: max by (cause) (weir_deliveries_misconfigured_workers) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Workers that cannot sign webhooks correctly: {{ $value }}. Cause: {{ $labels.cause }}."
          runbook_url: docs/operating/runbook.md#a-worker-is-misconfigured

  - name: weir-outbox
    rules:
      - alert: WeirOutboxUnavailable
        expr: max by (outbox) (weir_outbox_up) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No server can read the outbox {{ $labels.outbox }}."
          runbook_url: docs/operating/runbook.md#an-outbox-has-a-backlog

      - alert: WeirOutboxBacklog
        expr: max by (outbox) (weir_outbox_oldest_age) > 300
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "An entry of the outbox {{ $labels.outbox }} has waited {{ $value | humanizeDuration }}."
          runbook_url: docs/operating/runbook.md#an-outbox-has-a-backlog

      - alert: WeirOutboxPoisoned
        expr: max by (outbox) (weir_outbox_poisoned) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Poisoned entries in the outbox {{ $labels.outbox }}: {{ $value }}."
          runbook_url: docs/operating/runbook.md#an-outbox-has-poisoned-entries

  - name: weir-delivery
    rules:
      - alert: WeirSubscriptionFailing
        expr: max(weir_subscriptions_open_circuits{state="active"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Subscriptions with an open circuit: {{ $value }}."
          runbook_url: docs/operating/runbook.md#a-subscription-is-failing

      - alert: WeirSubscriptionDisabled
        expr: max(weir_subscriptions{state="disabled"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Disabled subscriptions: {{ $value }}."
          runbook_url: docs/operating/runbook.md#a-subscription-is-failing

      - alert: WeirDeliveriesFailed
        expr: max(weir_deliveries_failed{state="active"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Deliveries that failed in the last 24 hours and were not retried: {{ $value }}."
          runbook_url: docs/operating/runbook.md#a-subscription-is-failing

      - alert: WeirSubscriptionLate
        expr: max by (subscription) (weir_subscription_late) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Late deliveries of the subscription {{ $labels.subscription }}: {{ $value }}."
          runbook_url: docs/operating/runbook.md#deliveries-are-late

      - alert: WeirSubscriptionSilent
        expr: max by (subscription) (weir_subscription_silent) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The events that the subscription {{ $labels.subscription }} expects have stopped coming."
          runbook_url: docs/operating/runbook.md#an-expected-event-has-not-come

      - alert: WeirSubscriptionOverdue
        expr: max by (subscription) (weir_subscription_overdue) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Events of the subscription {{ $labels.subscription }} without a follow-up: {{ $value }}."
          runbook_url: docs/operating/runbook.md#an-expected-event-has-not-come

      - alert: WeirDeliveriesDelayed
        expr: max(weir_deliveries_oldest_age{state="active"}) > 6 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A delivery has waited {{ $value | humanizeDuration }}."
          runbook_url: docs/operating/runbook.md#a-subscription-is-failing
