import { COPY_EVENTS, encodeRows } from "#postgres/persist/event-columns.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { silentLogger } from "../../test/support/logger.ts";
import { answer, order } from "../support/child-task.ts";
import { CHUNK, createChunk, LOG_PARTITIONS } from "./events.ts";

// One of the processes that make the events which searches are measured on.

/** What it is told. */
export interface FillOrder {
  readonly url: string;
  /** What its connection says it is. */
  readonly applicationName: string;
  /** Events in all. */
  readonly rows: number;
  /** Which of the processes it is, and of how many: they take turns by chunks. */
  readonly index: number;
  readonly of: number;
}

/** What it answers at the end. */
export interface FillResult {
  readonly chunks: number;
}

const { url, applicationName, rows, index, of } = await order<FillOrder>();
answer({});
await using db = createDatabase({
  url,
  poolSize: 1,
  applicationName,
  statementTimeoutMs: 3_600_000,
  connectTimeoutMs: 60_000,
  logger: silentLogger,
});
const chunks = Math.ceil(rows / CHUNK);
const there = await storedChunks();
let copied: Promise<void> = Promise.resolve();
let done = 0;
for (let chunk = index; chunk < chunks; chunk += of) {
  if (there.has(chunk)) continue;
  const encoded = encodeRows(createChunk(chunk, rows));
  // The next is encoded while PostgreSQL takes this one.
  await copied;
  copied = transaction(db, (tx) => tx.copy(COPY_EVENTS, encoded));
  done += 1;
}
await copied;
answer({ chunks: done } satisfies FillResult);

/** The chunks of a fill that was broken off. One is one transaction: with its first event all of it is there. */
async function storedChunks(): Promise<ReadonlySet<number>> {
  const places = Array.from({ length: chunks }, (_, chunk) => chunk * CHUNK);
  const { rows: found } = await db.pool.query<{ chunk: number }>({
    text: `select chunk::int from unnest($1::int4[], $2::int8[]) with ordinality as first (partition, "offset", chunk)
      where exists (select from events.event where event.partition = first.partition and event."offset" = first."offset")`,
    values: [
      places.map((place) => place % LOG_PARTITIONS),
      places.map((place) => Math.floor(place / LOG_PARTITIONS)),
    ],
  });
  return new Set(found.map(({ chunk }) => chunk - 1));
}
