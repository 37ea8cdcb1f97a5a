import { type StoredEvent } from "#core/event.ts";
import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { silentLogger } from "../../test/support/logger.ts";
import { createIndexTerms } from "#event-store/postgres/maintenance/merge-terms.ts";
import { createRollUp } from "#event-store/postgres/maintenance/roll-up.ts";
import { reply, taskOptions } from "../support/child-task.ts";
import { persistBatch } from "../../test/support/persist.ts";
import { CHUNK, createChunk, FACET_EXTENSIONS, GROUP, LOG_PARTITIONS, TOPIC } from "./events.ts";

// Stores events the way the persist role does until it is stopped, and runs the index and rollup work alongside.

/** The options of this process. */
export interface LoadOptions {
  readonly url: string;
  /** The number of events already stored. */
  readonly rows: number;
}

/** The message sent after each batch. */
export interface LoadReport {
  /** The number of events stored so far. */
  readonly stored: number;
}

const BATCH = 500;
const { url, rows } = await taskOptions<LoadOptions>();
const open = (): ReturnType<typeof createDatabase> =>
  createDatabase({
    url,
    poolSize: 1,
    applicationName: "weir bench load",
    statementTimeoutMs: 60_000,
    connectTimeoutMs: 60_000,
    logger: silentLogger,
  });
const telemetry = createTelemetry(silentLogger);
const running = new AbortController();
process.on("SIGTERM", () => running.abort());
await using indexing = open();
await using rollupDb = open();
const roles = [
  createIndexTerms({ db: indexing, telemetry, log: silentLogger }).run(running.signal),
  createRollUp({ db: rollupDb, telemetry, log: silentLogger, facetExtensions: FACET_EXTENSIONS }).run(
    running.signal,
  ),
];
await using db = open();
const claims: Claim[] = [];
for (let partition = 0; partition < LOG_PARTITIONS; partition++)
  claims.push(await takeOver(db, { group: GROUP, topic: TOPIC, partition, owner: "bench load" }));
let stored = 0;
for (let chunk = Math.ceil(rows / CHUNK); !running.signal.aborted; chunk += 1) {
  const byPartition = new Map<number, StoredEvent[]>();
  for (const event of createChunk(chunk, rows)) {
    byPartition.getOrInsert(event.position.partition, []).push(event);
  }
  for (const [partition, events] of byPartition) {
    for (let at = 0; at < events.length && !running.signal.aborted; at += BATCH) {
      const batch = events.slice(at, at + BATCH);
      const nextOffset = batch.at(-1)!.position.offset + 1n;
      await persistBatch(db, claims[partition]!, { events: batch, deadLetters: [], skips: [], nextOffset });
      stored += batch.length;
      reply({ stored } satisfies LoadReport);
    }
  }
}
await Promise.all(roles);
process.disconnect?.();
