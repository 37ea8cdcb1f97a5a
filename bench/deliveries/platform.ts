import { randomUUID } from "node:crypto";

import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { createDatabase, type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";

import { type Platform, startPlatform } from "../../test/faults/platform.ts";
import { type Clients, createClients } from "../../test/support/server/clients.ts";
import { silentLogger } from "../../test/support/logger.ts";
import { createEvents } from "../persist/events.ts";

/** A whole Weir with stored events, from which backlogs are made. */
export interface DeliveryPlatform extends AsyncDisposable {
  readonly platform: Platform;
  readonly clients: Clients;
  /** Creates a paused webhook with `backlog` waiting deliveries, and returns its name. It matches only this source. */
  subscribe(url: string, backlog: number, source?: string): Promise<string>;
  /** Refreshes the planner's statistics, as autovacuum would while a backlog builds up. */
  analyze(): Promise<void>;
}

/** SQL: the `event_hash` of a delivery for a row of events.event. */
export const EVENT_HASH = `left(encode(sha256(convert_to(source, 'UTF8') || '\\x00'::bytea || convert_to(id, 'UTF8')), 'hex'), 32)::uuid`;

const QUEUE_BACKLOG = `
insert into delivery.delivery (subscription, source, event_id, occurred_at, event_hash, data_size)
select (select key from delivery.subscription where id = $1), source, id, occurred_at,
  ${EVENT_HASH}, data_size
from events.event order by occurred_at limit $2`;

/** Starts Weir with this many stored events. */
export async function startDeliveryPlatform(events: number): Promise<DeliveryPlatform> {
  await using stack = new AsyncDisposableStack();
  // The other roles would spend the run indexing and rolling up the events that were inserted in bulk.
  const platform = stack.use(await startPlatform({ env: { WEIR_WORKER_ROLES: "persist,deliver" } }));
  const db = stack.use(openBulkDatabase(platform.databaseUrl));
  const clients = createClients(platform.baseUrl, platform.token);
  await storeEvents(db, events);
  const owned = stack.move();
  return {
    platform,
    clients,
    async subscribe(url, backlog, source = "/nowhere") {
      const subscriptionId = `bench-${randomUUID().slice(0, 8)}`;
      const name = `subscriptions/${subscriptionId}`;
      await clients.subscriptions.createSubscription({
        subscriptionId,
        subscription: { filter: `source = "${source}"`, destination: { case: "webhook", value: { url } } },
      });
      await clients.subscriptions.pauseSubscription({ name });
      await db.pool.query(QUEUE_BACKLOG, [subscriptionId, backlog]);
      return name;
    },
    analyze: async () => void (await db.pool.query("analyze delivery.delivery, delivery.attempt")),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Opens one connection, for statements that can take minutes. */
export function openBulkDatabase(url: string, settings: Readonly<Record<string, string>> = {}): Database {
  return createDatabase({
    url,
    settings,
    poolSize: 1,
    applicationName: "weir bench",
    statementTimeoutMs: 600_000,
    connectTimeoutMs: 600_000,
    logger: silentLogger,
  });
}

/** Stores one event and copies its row, a microsecond apart. The copies have no search terms, which delivery never reads. */
export async function storeEvents(db: Database, count: number): Promise<void> {
  const [sample] = createEvents(0, 1);
  const event = { ...sample!.event, time: parseTimestamp(new Date().toISOString()) };
  const position = { topic: "bench", partition: 1_000, offset: 0n };
  await transaction(db, (tx) => insertEvents(tx, [{ ...sample!, event, acceptTime: Date.now(), position }]));
  const copied = `receive_time, partition, data_size, severity, source, type, time_text, subject, datacontenttype, topic,
    principal, tags, extensions, data, data_form, shape`;
  await db.pool.query(
    `insert into events.event (occurred_at, id, "offset", terms, ${copied})
    select occurred_at + n * interval '1 microsecond', gen_random_uuid(), n, '{}', ${copied}
    from events.event, generate_series(1, $1::int - 1) as n`,
    [count],
  );
  await db.pool.query("analyze events.event");
  await db.pool.query("checkpoint");
}
