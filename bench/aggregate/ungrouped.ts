import { COPY_EVENTS, encodeRows } from "#event-store/postgres/write/event-columns.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { type StoredEvent } from "#core/event.ts";

import { CHUNK, createChunk, FACET_EXTENSIONS } from "../search/events.ts";
import { startSearchServer } from "../search/server.ts";
import { copyOf } from "../search/store.ts";
import { alternate, printRatio } from "../support/rounds.ts";
import { type Queries } from "./queries.ts";
import { ALL } from "./questions.ts";
import { checkAgainstSql, medianMs } from "./repeated.ts";

// Times a sum while the newest events are in no row group yet. It adds events, so it works on a copy of the kept database.

const UNGROUPED = 2_000;
/** A dashboard that asks every second gets this many new events between its calls, in as many partitions. */
const ARRIVING = 12;

/** Times the sum with ungrouped events in turns with the sum after they have been grouped, on one warm server. */
export async function measureUngrouped({ store, rounds, against }: Queries): Promise<void> {
  await using copy = await copyOf(store);
  await using db = copy.open({});
  await using server = await startSearchServer(copy);
  const { rows } = await db.pool.query<{ events: number }>(
    "select sum(next_offset)::int as events from consumer.checkpoint",
  );
  const newEvents = eventsAfter(rows[0]!.events);
  const add = (count: number): Promise<void> =>
    append(
      db,
      Array.from({ length: count }, () => newEvents.next().value),
    );
  const groupAll = async (): Promise<void> => {
    while ((await groupRows(db, { extensions: FACET_EXTENSIONS, minOffsets: 1 }))!.lag > 0) continue;
  };
  async function timeWith(ungrouped: number, prepare?: () => Promise<void>): Promise<number> {
    await groupAll();
    if (ungrouped > 0) await add(ungrouped);
    return await medianMs(server.client, ALL.request, prepare);
  }
  const took = await alternate(rounds, {
    none: () => timeWith(0),
    unchanged: () => timeWith(UNGROUPED),
    arriving: () => timeWith(UNGROUPED, () => add(ARRIVING)),
  });
  await add(UNGROUPED);
  await checkAgainstSql({ db, against }, server.client, ALL);
  const compared = { unit: "ms", theirs: took.none, whose: "with none" };
  printRatio({
    what: "a sum with 2,000 ungrouped events",
    target: { atMost: 1.3 },
    ours: took.unchanged,
    ...compared,
  });
  printRatio({
    what: `the same, with ${ARRIVING} more before each call`,
    target: { atMost: 2 },
    ours: took.arriving,
    ...compared,
  });
}

/** The events that follow the kept ones in the log. */
function* eventsAfter(kept: number): Generator<StoredEvent, never> {
  for (let chunk = Math.ceil(kept / CHUNK); ; chunk += 1) yield* createChunk(chunk, kept);
}

/** Stores events and advances the checkpoints, as the persist role does. */
async function append(db: Database, events: readonly StoredEvent[]): Promise<void> {
  await transaction(db, async (tx) => {
    await tx.pipeline([{ text: COPY_EVENTS, input: encodeRows(events) }]);
    await tx.query({
      text: `update consumer.checkpoint set next_offset = stored.bound, high_water = stored.bound
        from (select partition, max("offset") + 1 as bound from unnest($1::int4[], $2::int8[]) as event (partition, "offset") group by 1) as stored
        where checkpoint.partition = stored.partition`,
      values: [
        events.map(({ position }) => position.partition),
        events.map(({ position }) => position.offset),
      ],
    });
  });
}
