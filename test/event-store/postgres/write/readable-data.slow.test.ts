import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";

import { termsOf } from "#core/search/terms.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { deleteHiddenEvents, hideEvents } from "#event-store/postgres/move/tables.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { migrate } from "#event-store/setup.ts";
import { transaction } from "#postgres/db/tx.ts";

import { openDatabase, sketchEvent, useDatabase } from "../../../support/postgres/fixture.ts";
import { createEmptyDatabase } from "../../../support/database.ts";
import { silentLogger } from "../../../support/logger.ts";
import { erase } from "../../../support/event-store/fixture.ts";
import { FILTERS, PAYLOADS } from "../../../support/event-store/payload-cases.ts";

const MIGRATIONS = join(import.meta.dirname, "../../../../migrations");

const suite = useDatabase();
const time = new Date().toISOString();
const events = Object.entries(PAYLOADS).map(([id, [datacontenttype, data]], offset) =>
  sketchEvent({ id, time, offset: BigInt(offset), datacontenttype, data }),
);

beforeEach(async () => {
  await suite.db.pool.query("delete from events.event");
  await transaction(suite.db, (tx) => insertEvents(tx, events));
});

async function idsWhere(condition: string): Promise<readonly string[]> {
  const text = `select id from events.event where ${condition} order by "offset"`;
  return (await suite.db.pool.query<{ id: string }>(text)).rows.map(({ id }) => id);
}

test("only a payload that PostgreSQL cannot read as it is has a copy", async () => {
  const copied = ["cut-emoji", "nul", "bom", "utf-16", "lines", "form", "latin1"];
  expect(await idsWhere("readable_data is not null")).toEqual(copied);
  expect(await idsWhere("data_form not in ('j', 't')")).toEqual(copied);
  expect(await idsWhere("shape = (select shape from events.event where id = 'plain')")).toEqual(["plain"]);
});

test("an erasure removes the copy", async () => {
  await erase({ db: suite.db, store: createEventStore(suite.db) }, events, Date.now());
  expect(await idsWhere("readable_data is not null")).toEqual([]);
});

test("rows that Weir 0.3 stored cause no error, and are found only where they match", async () => {
  const unread = events.filter(({ event }) =>
    ["xml", "lines", "form", "latin1", "utf-16"].includes(event.id),
  );
  await suite.db.pool.query(
    "update events.event set readable_data = null, data_form = null where data_form in ('J', 'T')",
  );
  for (const { event } of unread)
    await suite.db.pool.query("update events.event set data_form = null, terms = $2 where id = $1", [
      event.id,
      termsOf({ ...event, data: undefined }),
    ]);
  const query = {
    visibility: ALL_EVENTS,
    now: Date.now(),
    order: "time",
    after: undefined,
    size: 50,
  } as const;
  const read = await idsWhere("data_form = 'j'");
  for (const [filter, ids] of FILTERS) {
    const found = await createEventStore(suite.db).page({ ...query, filter: filterOf(filter) });
    expect([filter, found.events.map(({ event }) => event.id)]).toEqual([
      filter,
      ids.filter((id) => read.includes(id)),
    ]);
  }
});

test("the column is added while a move to OpenSearch hides the table", async () => {
  await using database = await createEmptyDatabase();
  const folder = mkdtempSync(join(tmpdir(), "weir-migrations-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const names = readdirSync(MIGRATIONS).toSorted();
  const earlier = names.slice(
    0,
    names.findIndex((name) => name.endsWith("_readable_data.sql")),
  );
  for (const name of earlier) cpSync(join(MIGRATIONS, name), join(folder, name));
  await migrate({ url: database.url, folder, logger: silentLogger });
  await using db = openDatabase(database.url);
  await transaction(db, hideEvents);

  await migrate({ url: database.url, folder: MIGRATIONS, logger: silentLogger });
  await db.pool.query("select readable_data from events.event limit 0");
  await transaction(db, deleteHiddenEvents);
  expect((await transaction(db, (tx) => insertEvents(tx, events))).written).toEqual(events);
});
