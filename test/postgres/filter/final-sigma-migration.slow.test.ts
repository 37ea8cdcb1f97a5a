import { expect, test } from "vitest";

import { INCOMPLETE_TERM, wordTerms } from "#core/search/terms.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { migrate } from "#event-store/setup.ts";
import { transaction } from "#postgres/db/tx.ts";

import { createDatabaseBefore } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";

test("the migration marks exactly the rows indexed with a final sigma as incomplete", async () => {
  await using database = await createDatabaseBefore("0028");
  await using db = openDatabase(database.url);
  const data = (text: string): Uint8Array => Buffer.from(text);
  const events = [
    { subject: "Παπαδόπουλος" },
    { subject: "ΛΟΓΑΡΙΑΣΜΟΣ" },
    { extensions: new Map([["note", "λόγος"]]) },
    { data: data('"λόγος"') },
    { data: data(String.raw`"\u03bb\u03cc\u03b3\u03bf\u03C2"`) },
    { data: data("λόγος"), datacontenttype: "text/plain; charset=utf-8" },
    { data: data('"λόγος"'), datacontenttype: "application/vnd.api+json" },
    { subject: "λόγοι", data: data('"plain"') },
    {},
    // Binary payloads have no terms.
    { data: data("λόγος"), datacontenttype: "image/png" },
  ].map((sketch, offset) => sketchEvent({ ...sketch, offset: BigInt(offset) }));
  // insertEvents writes columns that later migrations add.
  await db.pool.query(
    "alter table events.event add column shape bigint, add column erased_at timestamptz, add column readable_data bytea",
  );
  await transaction(db, (tx) => insertEvents(tx, events));
  await db.pool.query(
    "alter table events.event drop column shape, drop column erased_at, drop column readable_data",
  );
  await migrate({ url: database.url, logger: silentLogger });
  const { rows } = await db.pool.query<{ offset: string }>(
    `select "offset" from events.event where terms @> $1::int4[] order by 1`,
    [[INCOMPLETE_TERM]],
  );
  expect(rows.map(({ offset }) => Number(offset))).toEqual([0, 1, 2, 3, 4, 5, 6]);
  expect(wordTerms("λόγος")).toEqual(wordTerms("λόγοσ"));
});
