import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";

import { insertEvents } from "#event-store/postgres/write/events.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { searchEvents } from "#event-store/postgres/search/search.ts";
import { transaction } from "#postgres/db/tx.ts";
import { getEvent } from "#event-store/postgres/lookup.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

const suite = useDatabase();

const ALL = { filter: undefined, now: 0 };

test("listing events reads no payloads", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 }); // one connection, whose counters are flushed below
  const event = sketchEvent({ source: "/large", id: "x", offset: 0n, data: randomBytes(200_000) });
  await transaction(db, (tx) => insertEvents(tx, [event]));
  const payloadBlocks = async (): Promise<number> => {
    await db.pool.query("select pg_stat_force_next_flush()");
    const { rows } = await db.pool.query<{ blocks: number }>(
      `select sum(toast_blks_read + toast_blks_hit)::int as blocks from pg_statio_all_tables
       where schemaname = 'events'`,
    );
    return rows[0]!.blocks;
  };
  const before = await payloadBlocks();
  const page = await searchEvents(db, { ...ALL, order: "time desc", after: undefined, limit: 500 });
  expect(page.map(({ dataSize }) => dataSize)).toContain(200_000);
  expect(await payloadBlocks()).toBe(before);
  expect((await getEvent(db, { source: "/large", id: "x" }, ALL_EVENTS))?.event).toEqual(event);
  expect(await payloadBlocks()).toBeGreaterThan(before);
});

test("searchEvents and getEvent fail with a timeout error at the pool's statement timeout", async () => {
  await using db = openDatabase(suite.url, { readOnly: true, statementTimeoutMs: 200 });
  const blocker = await suite.db.pool.connect();
  await blocker.query("begin");
  await blocker.query("lock table events.event in access exclusive mode");
  const searched = searchEvents(db, { ...ALL, order: "time", after: undefined, limit: 1 });
  await expect(searched).rejects.toBeInstanceOf(QueryTimeoutError);
  await expect(getEvent(db, { source: "/a", id: "b" }, ALL_EVENTS)).rejects.toBeInstanceOf(QueryTimeoutError);
  await blocker.query("rollback");
  blocker.release();
  // On a busy machine, the short timeout can also end a search that is not blocked.
  await expect
    .poll(() => searchEvents(db, { ...ALL, order: "time", after: undefined, limit: 1 }))
    .toHaveLength(1);
});
