import { expect, onTestFinished, test } from "vitest";

import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { listIndices } from "#event-store/opensearch/catalog/indices.ts";
import { documentId } from "#event-store/opensearch/document.ts";
import { indexOfKey } from "#event-store/opensearch/index-ranges.ts";
import { readAliases } from "#event-store/opensearch/indices.ts";
import { switchToOpenSearch } from "#event-store/installation.ts";
import { transaction } from "#postgres/db/tx.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";

import { runStoreCommand } from "../support/cli/store-command.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { shortRule } from "../support/retention.ts";
import { append, maintain, noonOf, type Sketch, storedEvents, storeOf } from "../support/short-retention.ts";
import { openUndecided } from "./opensearch.ts";

const RULE = shortRule(2, "/api", "/devices/*");
const api = (day: number): Sketch => ({ id: `api ${day}`, source: "/api", time: noonOf(day) });

/** An installation on PostgreSQL whose short retention has begun on the 1st. */
async function openOnPostgres() {
  const weir = await openUndecided();
  const db = openDatabase(weir.url);
  onTestFinished(() => db[Symbol.asyncDispose]());
  await maintain(db, RULE, noonOf(10));
  return { weir, db, run: (args: string) => runStoreCommand(weir.url, weir.cluster, args) };
}

test("a move keeps each event's retention and the record of what was removed, and can be cancelled", async () => {
  const { weir, db, run } = await openOnPostgres();
  await append(db, api(10), { id: "device", source: "/devices/1", time: noonOf(38) });
  await maintain(db, RULE, noonOf(36));
  // The first is too late for the short retention, because its month has expired.
  const [imported] = await append(db, api(11), api(35), api(36), {
    id: "order",
    source: "/orders",
    time: noonOf(36),
  });

  await run("move --copy-only --yes");
  await maintain(db, RULE, noonOf(38));
  expect((await storedEvents(db)).has("api 35")).toBe(true);
  await run("cancel --yes");
  expect((await readAliases(weir.cluster)).size).toBe(0);
  await maintain(db, RULE, noonOf(38));
  const expected = { "api 11": null, "api 36": "/api", device: "/devices/*", order: null };
  expect(Object.fromEntries(await storedEvents(db))).toEqual(expected);
  expect(await weir.select("select distinct is_dropped from consumer.short_part")).toEqual([null]);

  const parts = await listShortParts(db);
  const floors = await storeOf(db).logFloor("events");
  await run("move --yes");
  expect(await weir.stored()).toEqual(expected);
  expect(await listShortParts(weir.db)).toEqual(parts);
  expect(await weir.store.logFloor("events")).toEqual(floors);
  await weir.append(api(11), api(36));
  expect(await weir.stored()).toEqual(expected);

  // What expires before the old copy is deleted is no loss, but another event is.
  await weir.maintain(RULE, noonOf(39));
  const key = fullKeyOf(imported!);
  const { name } = indexOfKey(await listIndices(weir.db.pool), key)!;
  await weir.cluster.request({ method: "DELETE", path: `/${name}/_doc/${documentId(key)}` });
  await expect(run("clean --yes")).rejects.toThrow("only 0 of the 1 events");
  await weir.append(api(11));
  await weir.db.pool.query("update events.moved_event set stored_at = now() where id = 'api 11'");
  await run("clean --yes");
  await weir.append(api(39));
  expect(await weir.stored()).toEqual({
    "api 11": null,
    "api 39": "/api",
    device: "/devices/*",
    order: null,
  });
}, 180_000);

test("a move with short parts does not begin while a process of Weir 0.14 is connected", async () => {
  const { weir, db, run } = await openOnPostgres();
  await append(db, api(10));
  const older = await db.pool.connect();
  using _ = { [Symbol.dispose]: () => older.release(true) };
  await older.query("select pg_advisory_unlock_all(); set application_name = 'weir worker'");
  await expect(run("move --yes")).rejects.toThrow("Upgrade every server and worker");
  expect((await readAliases(weir.cluster)).size).toBe(0);
});

test("the parts that a move of Weir 0.14 has left take no events, and a new rule gets their time", async () => {
  const { weir, db } = await openOnPostgres();
  await append(db, api(10));
  await maintain(db, RULE, noonOf(13));
  await transaction(db, (tx) => switchToOpenSearch(tx, weir.cluster.config));
  await weir.append(api(12));
  await weir.maintain(KEEP_FOREVER, noonOf(13));
  expect(await listShortParts(weir.db)).toMatchObject([
    { pattern: "/api", isDropped: true, removedBefore: noonOf(10.5) },
  ]);
  await weir.maintain(RULE, noonOf(13));
  expect(await weir.daysOf("/api")).toEqual(["11-11", "13-end"]);
  expect(await weir.stored()).toEqual({ "api 12": null });
});
