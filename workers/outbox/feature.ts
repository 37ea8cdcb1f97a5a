import { once } from "node:events";

import { traceProducer } from "#event-log/tracing.ts";
import { createListener } from "#postgres/db/listener.ts";
import { OUTBOX_POOLS } from "#postgres/db/budget/pools.ts";
import { openOutboxDatabase } from "#postgres/outbox/database.ts";

import { type WorkerContext } from "../context.ts";
import { type Role } from "../role.ts";
import { createRelayHistory } from "./history.ts";
import { createRelay } from "./relay.ts";

/** How long a claim may outlast the publish timeout before PostgreSQL ends it and frees its keys for another relay. */
const CLAIM_MARGIN_MS = 10_000;

/**
 * The relay role: publishes the events that applications record in their outboxes. An outbox that fails is a note in
 * /readyz, because the other outboxes and roles still work.
 */
export function relayFeature(context: WorkerContext): Role {
  const { config, telemetry, tracer, resources, workerId } = context;
  const { outboxes, listen, ...settings } = config.outbox;
  const [events] = context.eventLog.topics;
  const host = { url: config.database.url, pool: context.budget.open("relay").pool };
  const relays = outboxes.map(({ id, url }) => {
    const log = context.log.scope(`relay.${id}`);
    const db = openOutboxDatabase({
      id,
      url,
      applicationName: "weir relay",
      // One connection each for relaying, reporting and retention.
      poolSize: OUTBOX_POOLS.relay,
      connectTimeoutMs: config.database.connectTimeoutMs,
      timeoutMs: config.producer.publishTimeoutMs + CLAIM_MARGIN_MS,
      log,
      host,
    });
    const isOwnDatabase = url === config.database.url;
    const listener = isOwnDatabase ? context.db.listener : createListener(url, log, config.database);
    const { name: topic, partitions } = events;
    const producer = traceProducer(context.producer(), tracer);
    return createRelay({
      ...settings,
      db: resources.use(db),
      target: { producer, topic, partitions, limits: config.limits, isOwnDatabase, tracer },
      listener: listen ? listener : undefined,
      history: createRelayHistory({ db: context.db, outbox: db, url, isOwnDatabase, worker: workerId, log }),
      workerId,
      telemetry,
      log,
    });
  });
  return {
    name: "relay",
    ready: Promise.resolve(),
    dependencies: relays.length === 0 ? [] : ["event_log"],
    unhealthyReason: undefined,
    failed: false,
    get note() {
      return relays.flatMap(({ note }) => note ?? []).join("; ") || undefined;
    },
    async run(signal) {
      await Promise.all(relays.map((relay) => relay.run(signal)));
      if (!signal.aborted) await once(signal, "abort");
    },
  };
}
