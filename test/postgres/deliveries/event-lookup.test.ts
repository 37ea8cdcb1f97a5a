import { beforeAll, expect, it } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { ensureMonthlyPartition } from "#event-store/postgres/partitions/partitions.ts";
import { read } from "#postgres/db/read.ts";
import { transaction } from "#postgres/db/tx.ts";
import { readDue } from "#postgres/deliveries/due.ts";
import { FRONT } from "#postgres/deliveries/position.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";
import { createQueue } from "../../support/deliveries/queue.ts";

const suite = useDatabase();

beforeAll(async () => {
  for (let year = 2001; year <= 2018; year++) await ensureMonthlyPartition(suite.db, `${year}-01`);
}, 60_000);

// A scan locks its index when it is opened, even if it never runs.
const OPENED = `
select indrelid::regclass::text as partition
from pg_locks join pg_index on indexrelid = relation join pg_inherits on inhrelid = indrelid
where pid = pg_backend_pid() and inhparent = 'events.event'::regclass`;

it.each([
  ["recent", new Date().toISOString(), 2],
  ["old", "2010-01-15T00:00:00Z", 3],
])("reading a delivery's %s event opens few of the 27 partitions", async (id, time, atMost) => {
  const queue = await createQueue(suite.db);
  await queue.persist(sketchEvent({ topic: queue.topic, source: `/${queue.topic}`, id, time, offset: 0n }));
  await using db = openDatabase(suite.url, { settings: PULL_SETTINGS, poolSize: 1 });
  const readAndList = () =>
    transaction(db, async (tx) => {
      const [batch] = await readDue(tx, createEventStore(db), [
        { key: queue.key, limit: 1, from: FRONT, skip: [] },
      ]);
      expect(batch!.ready).toHaveLength(1);
      return (await tx.query<{ partition: string }>({ text: OPENED })).rows;
    });
  // Planning opens them all. The first call plans, and DDL in any database can make a later one do so, so the lowest count is taken.
  let opened = Infinity;
  for (let call = 0; call < 12; call++)
    opened = Math.min(opened, new Set((await readAndList()).map(({ partition }) => partition)).size);
  expect(opened).toBeGreaterThan(0);
  expect(opened).toBeLessThanOrEqual(atMost);
});

it("with three times the partitions, a connection keeps a third of the prepared statements on events", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const countBackends = async (table: string): Promise<number> => {
    const pids = new Set<number>();
    for (let index = 0; index < 8; index++) {
      const text = `select pg_backend_pid() as pid, exists (select from ${table})`.padEnd(10_000);
      pids.add((await read<{ pid: number }>(db, { name: `${table}.${index}`, text }))[0]!.pid);
    }
    return pids.size;
  };
  expect(await countBackends("delivery.delivery")).toBe(1);
  expect(await countBackends("events.event")).toBe(2);
});
