import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";

import { termsOf } from "#core/search/terms.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { compileFilter } from "#postgres/filter/compile.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { searchEvents } from "#event-store/postgres/search/search.ts";
import { transaction } from "#postgres/db/tx.ts";
import { getEvent } from "#event-store/postgres/lookup.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

const suite = useDatabase();

const ALL = { filter: undefined, now: 0 };

/** How many blocks of payloads have been read. `db` must have one connection, because only its counters are flushed. */
async function payloadBlocks(db: Database): Promise<number> {
  await db.pool.query("select pg_stat_force_next_flush()");
  const { rows } = await db.pool.query<{ blocks: number }>(
    `select sum(toast_blks_read + toast_blks_hit)::int as blocks from pg_statio_all_tables
     where schemaname = 'events'`,
  );
  return rows[0]!.blocks;
}

test("listing events reads no payloads", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const event = sketchEvent({ source: "/large", id: "x", offset: 0n, data: randomBytes(200_000) });
  await transaction(db, (tx) => insertEvents(tx, [event]));
  const before = await payloadBlocks(db);
  const page = await searchEvents(db, { ...ALL, order: "time desc", after: undefined, limit: 500 });
  expect(page.map(({ dataSize }) => dataSize)).toContain(200_000);
  expect(await payloadBlocks(db)).toBe(before);
  expect((await getEvent(db, { source: "/large", id: "x" }, ALL_EVENTS))?.event).toEqual(event);
  expect(await payloadBlocks(db)).toBeGreaterThan(before);
});

test("a search for six values reads a large payload once, and not at all if it lacks the path", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const padding = `${randomBytes(150_000).toString("hex")}\n`;
  const payloads = {
    absent: { id: "c6", lines: [{ customer: { id: "c6" } }] },
    shallow: { customer: { name: "c6" } },
    present: { customer: { id: "c6" } },
    // Its row gets the terms that 0.12.0 stores.
    earlier: { customer: { id: "c6" } },
  };
  const events = Object.entries(payloads).map(([id, data], index) =>
    sketchEvent({ id, offset: BigInt(1 + index), data: Buffer.from(JSON.stringify({ padding, ...data })) }),
  );
  await transaction(db, (tx) => insertEvents(tx, events));
  await db.pool.query("update events.event set terms = $1 where id = 'earlier'", [termsOf(events[3]!.event)]);
  const six = [1, 2, 3, 4, 5, 6].map((n) => `data.customer.id = "c${n}"`).join(" OR ");
  const search = async (id: string, text: string): Promise<{ found: number; blocks: number }> => {
    const before = await payloadBlocks(db);
    const filter = filterOf(`id = ${id} AND (${text})`);
    const page = await searchEvents(db, { filter, now: 0, order: "time desc", after: undefined, limit: 9 });
    return { found: page.length, blocks: (await payloadBlocks(db)) - before };
  };
  const before = await payloadBlocks(db);
  await db.pool.query("select md5(data) from events.event where id = 'present'");
  const once = (await payloadBlocks(db)) - before;

  for (const id of ["present", "earlier"]) {
    const { found, blocks } = await search(id, six);
    expect(found).toBe(1);
    expect(Math.round(blocks / once)).toBe(1);
  }
  for (const id of ["absent", "shallow"]) {
    expect(await search(id, six)).toEqual({ found: 0, blocks: 0 });
    expect(await search(id, 'data.customer.id != "c6"')).toEqual({ found: 1, blocks: 0 });
  }
  const sql = compileFilter(filterOf(six)!, { parameters: createParameters(), now: 0 });
  expect(sql.match(/(?<!\$\d+)::jsonb/g)).toHaveLength(1);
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
