/** @module-tag both-logs */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { clearCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { transaction } from "#postgres/db/tx.ts";

import {
  groupOf,
  openTail,
  positionOf,
  storedPosition,
  storeSeen,
  type TailRequest,
  useTails,
} from "../../support/server/tailing.ts";
import { subtractAge } from "#core/store/age.ts";
import { expire } from "../../support/persist.ts";

const suite = useTails();
const DAY_MS = 86_400_000;

const fromTime = (time: number) => ({ case: "fromTime" as const, value: timestampFromMs(time) });

/** Clears the checkpoints as ClearCheckpoints does. */
const clear = () =>
  transaction(suite.db, (tx) => clearCheckpoints(tx, createEventStore(suite.db), groupOf(suite.weir)));
const untilNobodyFollows = () => expect.poll(() => suite.metric("weir_tail_streams")).toBe(0);

// Must run first, because the server caches the retention floor for a few seconds.
test("from_time is valid after the last removed event, even if no earlier event remains", async () => {
  const removed = Date.now() - 200 * DAY_MS;
  const time = new Date(removed).toISOString();
  const own = { source: "/retired", partition: 6 };
  await suite.store({ ...own, acceptTime: removed, time }, { ...own, acceptTime: removed, time });
  await ensureMonthlyPartition(suite.db, time.slice(0, 7));
  await expire(suite.db, subtractAge(new Date(), { months: 5, days: 0 }));
  await using tail = await openTail(suite.clients, {
    filter: "source = /retired",
    start: fromTime(Date.now() - 3_600_000),
  });
  const next = await suite.store(own);
  expect((await tail.events(1)).map(positionOf)).toEqual(next.map(storedPosition));
});

test.each([
  ["as they arrived", 1],
  ["all at once from Kafka", 2],
])(
  "from_time and its cursor give the same events, including later replays, for events stored %s",
  async (how, partition) => {
    const base = Date.now() - 3_000_000;
    const stored = await storeSeen(
      suite,
      ...Array.from({ length: 200 }, (_, index) => ({
        source: "/replayed",
        partition,
        // A replayed record keeps its original accept time.
        acceptTime: base + index * 10_000 - (index >= 100 && index < 120 ? 7 * DAY_MS : 0),
      })),
    );
    if (how === "as they arrived")
      await suite.db.pool.query(
        `update events.event set stored_at = to_timestamp($1::float8 / 1000) + "offset" * interval '10 s'
       where topic = $2 and partition = $3`,
        [base, suite.weir.topic, partition],
      );
    const filter = `source = /replayed partition = ${partition}`;
    const expected = stored.slice(50).map(storedPosition);
    await using tail = await openTail(suite.clients, { filter, start: fromTime(base + 500_000) });
    const start = { case: "cursor", value: tail.cursor } as const;
    expect((await tail.events(expected.length)).map(positionOf)).toEqual(expected);
    await using again = await openTail(suite.clients, { filter, start });
    expect((await again.events(expected.length)).map(positionOf)).toEqual(expected);
  },
);

test("last returns the requested number of events even if accept times are out of order", async () => {
  const base = Date.now() - 60_000;
  const at = (partition: number, seconds: number) => ({
    source: "/disorder",
    partition,
    acceptTime: base + seconds * 1_000,
  });
  // The second event was accepted long before the first but has the higher offset.
  const stored = await storeSeen(suite, at(3, 10), at(3, 1), at(7, 5), at(7, 6));
  await using tail = await openTail(suite.clients, {
    filter: "source = /disorder",
    start: { case: "last", value: 2 },
  });
  const next = await suite.store(at(3, 60));
  const expected = [...stored.slice(0, 2), ...next].map(storedPosition);
  expect((await tail.events(3)).map(positionOf)).toEqual(expected);
});

test("clearing checkpoints neither hides nor repeats events, for new and open tails", async () => {
  const own = { source: "/cleared", partition: 4 };
  const request: TailRequest = { filter: "source = /cleared" };
  await suite.store(own, own, own);
  // Simulate a recreated topic.
  await suite.db.pool.query(
    `update consumer.checkpoint set next_offset = 0, high_water = 0, generation = generation + 1, log_id = null,
      log_since = clock_timestamp() where topic = $1 and partition = 4`,
    [suite.weir.topic],
  );
  await suite.store({ ...own, offset: 0n }, own);
  await untilNobodyFollows();
  await clear();
  await using first = await openTail(suite.clients, request);
  const [resumed] = await suite.store(own);
  expect((await first.events(1)).map(positionOf)).toEqual([storedPosition(resumed!)]);

  await clear();
  // Once this event arrives, the server has seen the cleared checkpoints.
  const beside = await suite.store({ ...own, partition: 5 });
  expect((await first.events(1)).map(positionOf)).toEqual(beside.map(storedPosition));
  const next = await suite.store(own);
  expect((await first.events(1)).map(positionOf)).toEqual(next.map(storedPosition));
});
