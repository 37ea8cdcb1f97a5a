import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";

import { renderSchema } from "#postgres/schema/snapshot.ts";

import { useDatabase } from "../fixture.ts";

const suite = useDatabase();

test("the schema matches the reviewed snapshot", async () => {
  await expect(
    await renderSchema(suite.db),
    "If the change is intended, run: npx vitest run test/postgres/schema/schema.test.ts --update",
  ).toMatchFileSnapshot(fileURLToPath(new URL("../../../lib/postgres/schema/snapshot.txt", import.meta.url)));
});

test("the snapshot shows objects of every kind, and their comments", async () => {
  let before = await renderSchema(suite.db);
  const changes = [
    "create view events.seen as select 1 as one",
    "create function events.one() returns int language sql as 'select 1'",
    "create type events.mood as enum ('good')",
    "create sequence events.numbers",
    "alter table events.event alter column data set storage external",
    "create trigger noticed before update on events.event for each row execute function suppress_redundant_updates_trigger()",
    "create index another on consumer.checkpoint (owner)",
    "comment on table consumer.checkpoint is 'New.'",
    "comment on column consumer.checkpoint.owner is 'New.'",
    "comment on index consumer.another is 'New.'",
    "comment on view events.seen is 'New.'",
    "comment on function events.one is 'New.'",
  ];
  const unseen: string[] = [];
  for (const change of changes) {
    await suite.db.pool.query(change);
    const after = await renderSchema(suite.db);
    if (after === before) unseen.push(change);
    before = after;
  }
  expect(unseen).toEqual([]);
});
