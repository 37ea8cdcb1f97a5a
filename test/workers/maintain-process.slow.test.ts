/** @module-tag both-logs */
import { expect, test } from "vitest";

import { ensureMonthlyPartition, ensurePartitions } from "#event-store/postgres/partitions/partitions.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { transaction } from "#postgres/db/tx.ts";
import { detailOf } from "#runtime/finding.ts";

import { checkCapacity } from "../../server/accounting/capacity.ts";
import { sketchEvent } from "../support/postgres/fixture.ts";
import { openWorkerFixture } from "../support/workers/fixture.ts";
import { startWorkerProcess } from "../support/workers/process.ts";
import { letters } from "./redrive-fixture.ts";

const soon = { timeout: 30_000 };

test("a worker process applies WEIR_RETENTION, reports its capacity, and restores missing rows of the dead-letter index", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 5);
  await fixture.db.pool.query("delete from consumer.dead_letter");
  await ensureMonthlyPartition(fixture.db, "2020-01");
  await ensureMonthlyPartition(fixture.db, "2020-02");
  // There is one only if the month has changed since the test run began.
  const added = await ensurePartitions(fixture.db, new Date());
  await transaction(fixture.db, (tx) => insertEvents(tx, [sketchEvent({ offset: 0n })]));
  await using worker = await startWorkerProcess(fixture, {
    WEIR_WORKER_ROLES: "maintain",
    WEIR_RETENTION: "13mo",
    WEIR_RETENTION_DROP: "true",
    WEIR_DATABASE_CAPACITY: "2MB",
  });
  const count = async (from: string): Promise<number> =>
    (await fixture.db.pool.query<{ count: number }>(`select count(*)::int as count from ${from}`)).rows[0]!
      .count;
  await expect.poll(() => count("consumer.dead_letter"), soon).toBe(5);
  await expect
    .poll(() => count("pg_class where relname like 'event_2020_%' and relkind = 'r'"), soon)
    .toBe(0);
  expect(await count("pg_inherits where inhparent = 'events.event'::regclass")).toBe(9 + added.length);
  expect(await worker.metric("weir_database_capacity")).toBe(2_000_000);
  expect(await worker.metric("weir_database_size")).toBeGreaterThan(2_000_000);
  expect((await checkCapacity(fixture.db, undefined)).map(detailOf)).toEqual([
    expect.stringMatching(/ of 1\.9 MiB .* shorten WEIR_RETENTION/),
    expect.stringMatching(
      /^Retention will delete [1-9][\d.]+ KiB on \d{4}-\d\d-01 UTC: the events dated before \S+ UTC\.$/,
    ),
  ]);
});

test("a worker process reports the unresolved dead letters", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.db.pool.query(
    `insert into consumer.dead_letter (time, record_time, "offset", partition, attempt, group_id, topic, letter_topic,
       reason, detail, replayed_at, resolved_at)
     select now(), now(), n, n % 2, 0, $1, $2, $3, 'MALFORMED', '', case n when 1 then now() end, case n when 2 then now() end
     from generate_series(1, 5) as n`,
    [fixture.group, fixture.events, fixture.deadLetters],
  );
  await using worker = await startWorkerProcess(fixture, { WEIR_WORKER_ROLES: "maintain" });
  await expect.poll(() => worker.metrics("weir_dead_letters_unresolved"), soon).toEqual([3]);
});
