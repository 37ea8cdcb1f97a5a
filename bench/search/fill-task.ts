import { COPY_EVENTS, encodeRows } from "#event-store/postgres/write/event-columns.ts";
import { createDatabase } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import { silentLogger } from "../../test/support/logger.ts";
import { reply, taskOptions } from "../support/child-task.ts";
import { CHUNK, LOG_PARTITIONS } from "./events.ts";
import { type EventKind, GENERATORS } from "./generators.ts";

// One of the processes that generate the events for the search benchmark.

/** The options of this process. */
export interface FillOptions {
  readonly url: string;
  /** The application_name of its connection. */
  readonly applicationName: string;
  /** The total number of events. */
  readonly rows: number;
  readonly days: number;
  readonly kind: EventKind;
  /** This process's index and the number of processes. Chunks are assigned round-robin. */
  readonly index: number;
  readonly of: number;
}

/** The final reply. */
export interface FillResult {
  readonly chunks: number;
}

const { url, applicationName, rows, days, kind, index, of } = await taskOptions<FillOptions>();
reply({});
await using db = createDatabase({
  url,
  poolSize: 1,
  applicationName,
  statementTimeoutMs: 3_600_000,
  connectTimeoutMs: 60_000,
  logger: silentLogger,
});
const chunks = Math.ceil(rows / CHUNK);
const stored = await storedChunks();
let copied: Promise<void> = Promise.resolve();
let done = 0;
for (let chunk = index; chunk < chunks; chunk += of) {
  if (stored.has(chunk)) continue;
  const encoded = encodeRows(GENERATORS[kind](chunk, rows, days));
  // The next chunk is encoded while PostgreSQL stores this one.
  await copied;
  copied = transaction(db, async (tx) => void (await tx.pipeline([{ text: COPY_EVENTS, input: encoded }])));
  done += 1;
}
await copied;
reply({ chunks: done } satisfies FillResult);

/**
 * The chunks that an interrupted fill already stored. Each is one transaction, so checking its first event is enough.
 */
async function storedChunks(): Promise<ReadonlySet<number>> {
  const firstIndexes = Array.from({ length: chunks }, (_, chunk) => chunk * CHUNK);
  const { rows: found } = await db.pool.query<{ chunk: number }>({
    text: `select chunk::int from unnest($1::int4[], $2::int8[]) with ordinality as first (partition, "offset", chunk)
      where exists (select from events.event where event.partition = first.partition and event."offset" = first."offset")`,
    values: [
      firstIndexes.map((eventIndex) => eventIndex % LOG_PARTITIONS),
      firstIndexes.map((eventIndex) => Math.floor(eventIndex / LOG_PARTITIONS)),
    ],
  });
  return new Set(found.map(({ chunk }) => chunk - 1));
}
