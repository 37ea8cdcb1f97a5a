import { randomUUID } from "node:crypto";

import { type StoredEvent } from "#core/event.ts";
import { orm } from "#postgres/db/orm.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { writeEvents } from "#event-store/postgres/write/events.ts";
import { subscriptions } from "#postgres/schema/tables/deliveries.ts";
import { WORKERS } from "#runtime/settings/workers.ts";

import { createEvents, LOG_PARTITIONS } from "../persist/events.ts";
import { startServer } from "../persist/store.ts";
import { describeRatio, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { persistBatch } from "../../test/support/persist.ts";

// Stores a backlog as the persist role does. The baseline is the same transaction without the fan-out.

const SUBSCRIPTIONS = 1_000;

/** Filters that match none of the events. The first list requires a value or prefix, so the matcher indexes it. */
const INDEXED = Array.from({ length: SUBSCRIPTIONS / 4 }, (_, n) => [
  `type = "com.acme.invoice.v${n}.*"`,
  `source = "/acme/warehouses/${n}"`,
  `type = "com.acme.order.paid" AND ext.tenant = "other-${n}"`,
  `data.customer.id = "d-${n}" AND data.amount > 100`,
]).flat();
const UNINDEXED = Array.from({ length: SUBSCRIPTIONS }, (_, n) => `data.amount > ${10_000 + n}`);

type StoreBatch = (db: Database, claim: Claim, events: readonly StoredEvent[]) => Promise<unknown>;

const withFanOut: StoreBatch = async (db, claim, events) => {
  const nextOffset = events.at(-1)!.position.offset + 1n;
  const result = await persistBatch(db, claim, { events, deadLetters: [], skips: [], nextOffset });
  if (result.outcome !== "stored" || result.written !== events.length)
    throw new Error(`A batch of the benchmark was not stored: ${JSON.stringify(result)}`);
};

const withoutFanOut: StoreBatch = async (db, { partition }, events) => {
  const write = await writeEvents([{ events, logSince: "-infinity" }]);
  return transaction(db, async (tx) => {
    await tx.query({
      name: "bench.advance",
      text: "update consumer.checkpoint set next_offset = $2, high_water = $2, updated_at = now() where partition = $1",
      values: [partition, events.at(-1)!.position.offset + 1n],
    });
    await write(tx);
  });
};

/** Compares the speed of storing events without fan-out, without subscriptions, and with many that do not match. */
export async function compareStoring(rounds: number, count: number): Promise<void> {
  const events = createEvents(0, count);
  const batchSize = Number(WORKERS.settings.persistBatchRecords.default);
  await using server = await startServer();
  const store = await server.createStore("storing", new Date(events[0]!.acceptTime));
  await using db = store.open(1);

  async function measure(storeBatch: StoreBatch, filters: readonly string[], size = count): Promise<number> {
    await store.query("truncate events.event, consumer.checkpoint, delivery.subscription cascade");
    await subscribe(db, filters);
    const partitions: (readonly [Claim, StoredEvent[]])[] = [];
    for (let partition = 0; partition < LOG_PARTITIONS; partition++) {
      const claim = await takeOver(db, {
        group: "bench",
        topic: "weir.events.v1",
        partition,
        owner: "bench",
      });
      partitions.push([
        claim,
        events.slice(0, size).filter(({ position }) => position.partition === partition),
      ]);
    }
    await store.query("checkpoint");
    const began = performance.now();
    await Promise.all(
      partitions.map(async ([claim, own]) => {
        for (let at = 0; at < own.length; at += batchSize)
          await storeBatch(db, claim, own.slice(at, at + batchSize));
      }),
    );
    return (size * 1_000) / (performance.now() - began);
  }

  const rates = await alternate(rounds, {
    baseline: () => measure(withoutFanOut, []),
    none: () => measure(withFanOut, []),
    indexed: () => measure(withFanOut, INDEXED),
  });
  const unindexed = await measure(withFanOut, UNINDEXED, Math.ceil(count / 4));
  const print = (
    what: string,
    ours: readonly number[],
    target: number,
    notes: readonly string[] = [],
  ): void => {
    const ratio = ratiosOf(ours, rates.baseline);
    printRow({
      what: `storing ${count.toLocaleString("en")} events with ${what}`,
      measured: describeRates(ours, "events"),
      baseline: `${describeRates(rates.baseline, "events")}: the same transaction without the fan-out`,
      ratio: describeRatio(ratio),
      target: `≥ ${target} %`,
      isMet: ratio.median >= target / 100,
      notes,
    });
  };
  print("no subscription", rates.none, 95);
  print(
    "1,000 subscriptions that do not match, by type, source, tenant or a payload field",
    rates.indexed,
    70,
    [
      `with 1,000 numeric ranges instead, which cannot be indexed: ${Math.round(unindexed).toLocaleString("en")} events/s`,
    ],
  );
}

async function subscribe(db: Database, filters: readonly string[]): Promise<void> {
  const rows = filters.map((filter, index) => ({
    id: `bench-${index}`,
    description: "",
    filter,
    ordered: false,
    retry: { delaysMs: [], statuses: [] },
    destination: { kind: "pull", leaseMs: 30_000, coalesce: false } as const,
  }));
  await transaction(db, async (tx) => {
    if (rows.length > 0) await orm(tx).insert(subscriptions).values(rows);
    await tx.query({ text: "update delivery.subscription_list set version = $1", values: [randomUUID()] });
  });
}
