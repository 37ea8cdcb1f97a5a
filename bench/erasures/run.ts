import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { transaction } from "#postgres/db/tx.ts";
import { type ApplyList, createListCheck } from "#postgres/erasures/list.ts";
import { takeOver } from "#postgres/persist/claims.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { rollUp } from "#event-store/postgres/rollups/roll-up.ts";
import { groupRows } from "#event-store/postgres/search/row-groups/build.ts";

import { persistBatch } from "../../test/support/persist.ts";
import { STEP_ITEMS } from "../../postgres/erasures/list.ts";
import { createEvents } from "../persist/events.ts";
import { startServer } from "../persist/store.ts";
import { describeLoad, describeRatio } from "../support/report.ts";
import { alternate, ratiosOf } from "../support/rounds.ts";

// `npm run bench -- erasure`: stores batches with and without checking the list of erased events, and then erases events
// that are spread over the store.

const [ROUNDS, BATCHES, BATCH_EVENTS, LISTED] = [7, 6, 500, 500_000];
const BEGAN = Date.UTC(2026, 10, 1);

const fill = (year: number): string => `
insert into admin.erased_item (erasure, time, erased_at, name_hash, is_timeless, name, erased_by)
select 1, timestamptz '${year}-01-01Z' + n * interval '1 s', now(), gen_random_uuid(), false, n, ''
from generate_series(1, ${LISTED}) as n; analyze admin.erased_item`;

/** Runs the benchmark. */
export async function run(): Promise<void> {
  await using server = await startServer();
  const create = (name: string) => server.createStore(name, new Date(BEGAN));
  const [main, older, later] = [await create("main"), await create("older"), await create("later")];
  await older.query(fill(2020));
  await later.query(fill(2030));
  // All contenders store into one database, so that only their lists differ.
  await using db = main.open(2);
  await using olderList = older.open(1);
  await using laterList = later.open(1);
  const claim = await takeOver(db, { group: "bench", topic: "events", partition: 0, owner: "bench" });
  const stored: StoredEvent[] = [];

  const storeWith = (applyList: ApplyList) => async (): Promise<number> => {
    const first = stored.length;
    for (const each of createEvents(first, BATCHES * BATCH_EVENTS, BEGAN))
      stored.push({ ...each, position: { topic: "events", partition: 0, offset: BigInt(stored.length) } });
    const began = performance.now();
    for (let at = first; at < stored.length; at += BATCH_EVENTS) {
      const events = await applyList(stored.slice(at, at + BATCH_EVENTS));
      await persistBatch(db, claim, {
        events,
        deadLetters: [],
        skips: [],
        nextOffset: BigInt(at + BATCH_EVENTS),
      });
    }
    return (stored.length - first) / (performance.now() - began);
  };
  const { unchecked, ...checked } = await alternate(ROUNDS, {
    unchecked: storeWith(async (events) => events),
    "an empty list": storeWith(createListCheck(db)),
    [`${LISTED} older events on the list`]: storeWith(createListCheck(olderList)),
    [`${LISTED} later events on the list`]: storeWith(createListCheck(laterList)),
  });
  for (const [name, rates] of Object.entries(checked))
    process.stdout.write(
      `Storing with ${name}: ${describeRatio(ratiosOf(rates, unchecked!))} of the rate without the check\n`,
    );

  while ((await rollUp(db))!.lag > 0);
  while ((await groupRows(db, { extensions: ["tenant"] }))!.lag > 0);
  const keys = stored
    .filter((_, index) => index % Math.ceil(stored.length / STEP_ITEMS) === 0)
    .map((each) => ({
      occurredAt: occurredAt(each),
      source: each.event.source,
      eventId: each.event.id,
      eraseTime: BEGAN,
    }));
  const began = performance.now();
  await transaction(db, (tx) => createEventStore(db).erase(tx, keys));
  process.stdout.write(
    `Erasing ${keys.length} of ${stored.length} events in the store: ${Math.round(performance.now() - began)} ms\n`,
  );
  process.stdout.write(`Load: ${describeLoad()}\n`);
}
