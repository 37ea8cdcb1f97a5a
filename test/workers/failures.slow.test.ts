import { test } from "vitest";

import { type OutgoingRecord } from "#event-log/log.ts";

import { uniqueName } from "../support/event-log/harness.ts";
import { type RecordingLogger } from "../support/kafka/broker.ts";
import {
  accepted,
  type WorkerFixture,
  eventRecord,
  eventRecords,
  openWorkerFixture,
  type Worker,
} from "../support/workers/fixture.ts";
import { POISON, poison, raiseFor } from "./rejections.ts";

const soon = { timeout: 30_000 };

const cure = (fixture: WorkerFixture): Promise<unknown> =>
  fixture.db.pool.query("drop function public.refuse cascade");

/** The offsets and reasons of the records in the dead-letter topic. */
async function letters(fixture: WorkerFixture): Promise<string[]> {
  const records = await fixture.read(fixture.deadLetters);
  return records.map(({ value }) => {
    const { data } = JSON.parse(String(value)) as { data: { offset: number; reason: string } };
    return `${data.offset} ${data.reason}`;
  });
}

/** The offsets and reasons in the dead-letter index. */
async function indexed(fixture: WorkerFixture): Promise<string[]> {
  const { rows } = await fixture.db.pool.query<{ what: string }>(
    `select "offset" || ' ' || reason as what from consumer.dead_letter order by "offset"`,
  );
  return rows.map(({ what }) => what);
}

async function rowsOf(fixture: WorkerFixture, partition: number): Promise<number[]> {
  const { rows } = await fixture.db.pool.query<{ at: number }>(
    `select "offset"::int as at from events.event where partition = $1 order by 1`,
    [partition],
  );
  return rows.map(({ at }) => at);
}

const failed = (worker: Worker): Promise<number> =>
  worker.metric('weir_persist_batches_total{outcome="failed"}');

// lib/postgres/db/errors.test.ts has the class of each SQLSTATE (appendix A of the PostgreSQL manual).

/** SQLSTATEs that count as data errors. */
const DATA: readonly (readonly [sqlstate: string, what: string])[] = [
  ["22000", "data exception"],
  ["54000", "program limit exceeded"],
];

test.concurrent.for(DATA)(
  "%s (%s): only the record is dead-lettered, and its neighbours are stored",
  async ([sqlstate], { expect }) => {
    await using fixture = await openWorkerFixture();
    await raiseFor(fixture, POISON, sqlstate);
    await fixture.publish(...eventRecords(fixture, 5), poison(fixture), ...eventRecords(fixture, 4));
    await using worker = fixture.work();
    await expect.poll(() => fixture.committed(0), soon).toBe(10n);
    expect(await fixture.checkpoint(0)).toBe(10n);
    expect(await rowsOf(fixture, 0)).toEqual([0, 1, 2, 3, 4, 6, 7, 8, 9]);
    expect(await letters(fixture)).toEqual(["5 UNPERSISTABLE"]);
    expect(await indexed(fixture)).toEqual(["5 UNPERSISTABLE"]);
    // The failed batch is not retried unchanged: the rejected record is removed and the rest is one batch.
    expect(await failed(worker)).toBe(1);
    expect(worker.role.unhealthyReason).toBeUndefined();
  },
);

/** An outage, errors that the write path treats specially, and errors that need an operator. */
const OTHER: readonly (readonly [sqlstate: string, what: string])[] = [
  ["08006", "connection failure"],
  ["23505", "unique violation"],
  ["23514", "check violation, as from a missing table partition"],
  ["25006", "read-only transaction"],
  ["P0001", "raised by a program"],
];

test.concurrent.for(OTHER)(
  "%s (%s): after three attempts the partition stops without skipping anything, until the error is fixed",
  async ([sqlstate], { expect }) => {
    await using fixture = await openWorkerFixture(2);
    await raiseFor(fixture, POISON, sqlstate);
    const neighbours = [...eventRecords(fixture, 2), poison(fixture), ...eventRecords(fixture, 2)];
    await fixture.publish(...neighbours, ...eventRecords(fixture, 3, 1));
    await using worker = fixture.work();
    await expect.poll(() => fixture.committed(1), soon).toBe(3n);
    // The other partition is retried too if it shares a transaction that fails as in an outage.
    const tried = (): RecordingLogger["lines"] =>
      worker.log.lines.filter(
        ([, message, fields]) =>
          message.endsWith("; retrying") && (fields as { partition?: number }).partition === 0,
      );
    await expect.poll(() => tried().length, soon).toBeGreaterThanOrEqual(3);
    await expect
      .poll(() => worker.persist.progress, soon)
      .toContainEqual(expect.objectContaining({ partition: 0, state: "stopped" }));
    const tries = tried();
    expect(tries.slice(0, 3).map(([, message]) => message)).toEqual([
      "Could not store a batch; retrying",
      "Could not store a batch; retrying",
      "A partition cannot be consumed; retrying",
    ]);
    // The first backoff is one second plus up to 25 % jitter.
    expect(tries[2]![2]).toMatchObject({ partition: 0, failures: 1 });
    const { wait } = tries[2]![2] as { wait: number };
    expect(wait).toBeGreaterThanOrEqual(1_000);
    expect(wait).toBeLessThanOrEqual(1_250);
    expect(await fixture.committed(0)).toBeUndefined();
    expect(await fixture.checkpoint(0)).toBeUndefined();
    expect(await rowsOf(fixture, 0)).toEqual([]);
    expect(await letters(fixture)).toEqual([]);

    await cure(fixture);
    await expect.poll(() => fixture.committed(0), soon).toBe(5n);
    expect(await rowsOf(fixture, 0)).toEqual([0, 1, 2, 3, 4]);
    expect(await indexed(fixture)).toEqual([]);
  },
);

test.concurrent("hundreds of rejected records do not need one transaction each", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await raiseFor(fixture, POISON, "22000");
  // A worker publishes at most 100 dead letters at a time.
  const many = Array.from({ length: 250 }, (_, index) =>
    eventRecord(fixture, accepted({ id: POISON, source: `/${index}` })),
  );
  await fixture.publish(...many, ...eventRecords(fixture, 1));
  await using worker = fixture.work();
  await expect.poll(() => fixture.checkpoint(0), { timeout: 60_000 }).toBe(251n);
  expect(await worker.metric('weir_persist_batches_total{outcome="stored"}')).toBeLessThan(10);
  expect(await rowsOf(fixture, 0)).toEqual([250]);
  expect(await letters(fixture)).toHaveLength(250);
  expect(await indexed(fixture)).toHaveLength(250);
}, 90_000);

test.concurrent("a batch that fails as a whole, although each record is valid, is stored in parts", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await fixture.db.pool.query(`
    create function public.refuse() returns trigger language plpgsql as $$
      begin
        if (select count(*) from written) > 3 then raise exception using errcode = '54000', message = 'too many'; end if;
        return null;
      end $$;
    create trigger refuse after insert on events.event referencing new table as written
      for each statement execute function public.refuse()`);
  await fixture.publish(...eventRecords(fixture, 10));
  await using _worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(10n);
  expect(await rowsOf(fixture, 0)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  expect(await indexed(fixture)).toEqual([]);
});

test.concurrent("poison records are found at every position in a batch", async ({ expect }) => {
  const size = 7;
  await using fixture = await openWorkerFixture(size);
  await raiseFor(fixture, POISON, "22000");
  const undecodable = (partition: number): OutgoingRecord => ({
    topic: fixture.events,
    partition,
    key: null,
    value: null,
    headers: [],
    timestamp: Date.now(),
  });
  // Partition p has a rejected record at offset p and an undecodable one at the mirrored offset.
  const records = Array.from({ length: size }, (_, partition) =>
    Array.from({ length: size }, (_unused, offset) => {
      if (offset === partition)
        return eventRecord(fixture, accepted({ id: POISON, source: `/${partition}` }), partition);
      if (offset === size - 1 - partition) return undecodable(partition);
      return eventRecords(fixture, 1, partition)[0]!;
    }),
  );
  await fixture.publish(...records.flat());
  await using _worker = fixture.work();
  for (let partition = 0; partition < size; partition++) {
    await expect.poll(() => fixture.committed(partition), soon).toBe(BigInt(size));
    const mirror = size - 1 - partition;
    const bad = new Set([partition, mirror]);
    const good = Array.from({ length: size }, (_, offset) => offset).filter((offset) => !bad.has(offset));
    expect(await rowsOf(fixture, partition)).toEqual(good);
    const { rows } = await fixture.db.pool.query<{ at: number; reason: string; found: boolean }>(
      `select "offset"::int as at, reason, letter_offset is not null and letter_topic = $2 as found
       from consumer.dead_letter where partition = $1 order by 1`,
      [partition, fixture.deadLetters],
    );
    const expected = [{ at: partition, reason: "UNPERSISTABLE", found: true }];
    if (mirror !== partition) expected.push({ at: mirror, reason: "UNKNOWN_MODE", found: true });
    expect(rows).toEqual(expected.toSorted((a, b) => a.at - b.at));
  }
});

test.concurrent("a batch of only undecodable and rejected records is dead-lettered completely", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture();
  await raiseFor(fixture, POISON, "22000");
  const records = Array.from({ length: 6 }, (_, index): OutgoingRecord => {
    const record = eventRecord(fixture, accepted({ id: POISON, source: `/${index}` }));
    return index % 2 === 0 ? record : { ...record, headers: [] };
  });
  await fixture.publish(...records);
  await using _worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(6n);
  expect(await fixture.checkpoint(0)).toBe(6n);
  expect(await fixture.rows()).toBe(0);
  const expected = records.map((_, at) => `${at} ${at % 2 === 0 ? "UNPERSISTABLE" : "UNKNOWN_MODE"}`);
  expect(await indexed(fixture)).toEqual(expected);
  expect((await letters(fixture)).toSorted()).toEqual(expected);
});

test.concurrent("retrying a batch does not dead-letter its records again", async ({ expect }) => {
  await using fixture = await openWorkerFixture();
  await raiseFor(fixture, POISON, "22000");
  await fixture.db.pool.query(
    "alter table consumer.dead_letter add constraint closed check (false) not valid",
  );
  const undecodable = { ...eventRecord(fixture, accepted()), headers: [] };
  await fixture.publish(
    ...eventRecords(fixture, 1),
    undecodable,
    poison(fixture),
    ...eventRecords(fixture, 1),
  );
  await using worker = fixture.work();
  const rounds = (): number =>
    worker.log.lines.filter(([, message]) => message.startsWith("A partition cannot be consumed")).length;
  await expect.poll(rounds, soon).toBeGreaterThanOrEqual(3);
  const expected = ["1 UNKNOWN_MODE", "2 UNPERSISTABLE"];
  expect(await letters(fixture)).toEqual(expected);

  await fixture.db.pool.query("alter table consumer.dead_letter drop constraint closed");
  await expect.poll(() => fixture.committed(0), soon).toBe(4n);
  expect(await letters(fixture)).toEqual(expected);
  expect(await indexed(fixture)).toEqual(expected);
  expect(await worker.metric('weir_dead_letters_total{reason="UNKNOWN_MODE"}')).toBe(1);
  expect(await worker.metric('weir_dead_letters_total{reason="UNPERSISTABLE"}')).toBe(1);
});

test.concurrent("a rejected record blocks its partition while the dead-letter topic is unavailable", async ({
  expect,
}) => {
  await using fixture = await openWorkerFixture(2);
  const missing = uniqueName("missing");
  await raiseFor(fixture, POISON, "22000");
  await fixture.publish(...eventRecords(fixture, 2), poison(fixture), ...eventRecords(fixture, 2));
  await fixture.publish(...eventRecords(fixture, 3, 1));
  await using worker = fixture.work({ deadLetters: missing, publishTimeoutMs: 2_000 });
  await expect.poll(() => fixture.committed(1), soon).toBe(3n);
  await expect.poll(() => worker.role.unhealthyReason, soon).toContain(missing);
  expect(await indexed(fixture)).toEqual([]);
  // Earlier records may be stored by now, but no later ones.
  expect((await rowsOf(fixture, 0)).every((offset) => offset < 2)).toBe(true);
  expect((await fixture.checkpoint(0)) ?? 0n).toBeLessThanOrEqual(2n);

  await fixture.log.topic(1, { name: missing });
  await expect.poll(() => fixture.committed(0), { ...soon, timeout: 45_000 }).toBe(5n);
  expect(await rowsOf(fixture, 0)).toEqual([0, 1, 3, 4]);
  expect(await indexed(fixture)).toEqual(["2 UNPERSISTABLE"]);
}, 90_000);
