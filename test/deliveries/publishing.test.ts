import { expect, test } from "vitest";

import {
  claimNotices,
  completeNotices,
  dropOldNotices,
  hasNotices,
} from "#postgres/deliveries/publishing.ts";

import { openDatabase } from "../support/postgres/fixture.ts";
import { createTestDatabase } from "../support/database.ts";

const as = (owner: string) => ({ owner, leaseMs: 60_000 });

test("one worker at a time publishes notices, and deletes only those that it read", async () => {
  await using created = await createTestDatabase();
  await using db = openDatabase(created.url);
  const add = (id: number, age = "0 s") =>
    db.pool.query(
      `insert into delivery.notice (kind, id, created_at, body) overriding system value
       values ('changes', $1, now() - $2::interval, '[]')`,
      [id, age],
    );
  await Promise.all([add(1, "2 hours"), add(3), add(4)]);
  expect(await dropOldNotices(db, "changes", 3_600_000)).toBe(1);

  const stale = (await claimNotices(db, "changes", as("a")))!;
  expect(await claimNotices(db, "changes", as("b"))).toBeUndefined();
  expect(await claimNotices(db, "event", as("b"))).toMatchObject({ notices: [] });
  await db.pool.query("update delivery.publisher set lease_until = now()");
  const batch = (await claimNotices(db, "changes", as("b")))!;
  expect(await completeNotices(db, stale)).toBe(false);
  expect(batch.notices.map(({ id }) => id)).toEqual(["3", "4"]);

  // A transaction that drew its id earlier and commits later.
  await add(2);
  expect(await completeNotices(db, batch)).toBe(true);
  const late = (await claimNotices(db, "changes", as("a")))!;
  expect(late.notices.map(({ id }) => id)).toEqual(["2"]);
  await completeNotices(db, late);
  expect(await hasNotices(db, "changes")).toBe(false);
});
