/** @module-tag both-logs */
import { randomBytes } from "node:crypto";

import { expect, test } from "vitest";

import { type DeadLetterReason } from "#core/dead-letters/dead-letter.ts";
import { asReceived } from "#core/testing/record-message.ts";
import { type OutgoingRecord, type RecordHeader } from "#event-log/log.ts";

import {
  accepted,
  type WorkerFixture,
  eventRecord,
  eventRecords,
  openWorkerFixture,
} from "../support/workers/fixture.ts";

const soon = { timeout: 30_000, interval: 50 };

const text = (value: string): Uint8Array => Buffer.from(value);
const base64 = (value: Uint8Array | null): string | null =>
  value === null ? null : Buffer.from(value).toString("base64");

/** A record as another producer might write it. */
function foreign(fixture: WorkerFixture, content: Partial<OutgoingRecord>): OutgoingRecord {
  return {
    topic: fixture.events,
    partition: 0,
    key: null,
    value: null,
    headers: [],
    timestamp: Date.now(),
    ...content,
  };
}

const CE: RecordHeader[] = [
  ["ce_specversion", text("1.0")],
  ["ce_id", text("1")],
  ["ce_source", text("/test")],
  ["ce_type", text("com.example.test")],
];

const UNDECODABLE: readonly (readonly [reason: DeadLetterReason, content: Partial<OutgoingRecord>])[] = [
  ["UNKNOWN_MODE", { value: text("no event"), timestamp: 1_700_000_000_123 }],
  ["UNKNOWN_MODE", {}],
  ["MALFORMED", { headers: [["content-type", text("application/cloudevents+json")]], value: text('{"id":') }],
  [
    "INVALID_ATTRIBUTES",
    {
      key: new Uint8Array([0xff, 0x00]),
      headers: [
        ...CE,
        ["ce_time", text("yesterday")],
        ["twice", text("a")],
        ["twice", null],
        ["bytes", randomBytes(16)],
        ["weir-replay-attempt", text("2")],
      ],
      value: randomBytes(100),
    },
  ],
];

test("an undecodable record becomes a dead letter in the documented format, and the offset advances", async () => {
  await using fixture = await openWorkerFixture();
  const poison = UNDECODABLE.map(([, content]) => foreign(fixture, content));
  const [before, after] = [eventRecords(fixture, 1), eventRecords(fixture, 1)];
  await fixture.publish(...before, ...poison, ...after);
  const began = Date.now();
  await using worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(6n);
  expect(await fixture.checkpoint(0)).toBe(6n);
  expect(await fixture.rows()).toBe(2);

  const letters = await fixture.read(fixture.deadLetters);
  expect(letters).toHaveLength(UNDECODABLE.length);
  for (const [index, letter] of letters.entries()) {
    const [reason] = UNDECODABLE[index]!;
    const { key, headers, value, timestamp } = asReceived(poison[index]!);
    const offset = index + 1;
    const id = `${fixture.group}/${fixture.events}/0/${offset}`;
    expect(String(letter.key)).toBe(id);
    expect(letter.headers).toEqual([["content-type", Buffer.from("application/cloudevents+json")]]);
    const event = JSON.parse(String(letter.value)) as Record<string, unknown>;
    expect(event).toEqual({
      specversion: "1.0",
      type: "weir.dead-letter.v1",
      source: `/weir/${fixture.group}`,
      id,
      time: expect.any(String) as string,
      datacontenttype: "application/json",
      data: {
        reason,
        detail: expect.stringMatching(/\w/) as string,
        group: fixture.group,
        topic: fixture.events,
        partition: 0,
        offset,
        timestamp,
        attempt: headers.some(([name]) => name === "weir-replay-attempt") ? 2 : 0,
        key: base64(key),
        headers: headers.map(([name, content]) => [name, base64(content)]),
        value: base64(value),
      },
    });
    const time = Date.parse(event["time"] as string);
    expect(time).toBeGreaterThanOrEqual(began);
    expect(time).toBeLessThanOrEqual(Date.now());
  }
  expect(await worker.metric('weir_persist_records_total{outcome="dead_lettered"}')).toBe(4);
  expect(await worker.metric('weir_dead_letters_total{reason="UNKNOWN_MODE"}')).toBe(2);
  expect(await worker.metric('weir_dead_letters_total{reason="INVALID_ATTRIBUTES"}')).toBe(1);
});

test(
  "a record with one invalid attribute is indexed by the others without reconciliation",
  { tags: "slow" },
  async () => {
    await using fixture = await openWorkerFixture();
    await fixture.publish(foreign(fixture, { headers: [...CE, ["ce_time", text("yesterday")]] }));
    await using _worker = fixture.work();
    await expect.poll(() => fixture.checkpoint(0), soon).toBe(1n);
    const { rows } = await fixture.db.pool.query("select reason, source, id, type from consumer.dead_letter");
    expect(rows).toEqual([
      { reason: "INVALID_ATTRIBUTES", source: "/test", id: "1", type: "com.example.test" },
    ]);
  },
);

test("a batch of only poison records advances the checkpoint", { tags: "slow" }, async () => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(foreign(fixture, {}), foreign(fixture, {}), foreign(fixture, {}));
  await using _worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(3n);
  expect(await fixture.checkpoint(0)).toBe(3n);
  expect(await fixture.rows()).toBe(0);
  expect(await fixture.read(fixture.deadLetters)).toHaveLength(3);
});

test(
  "only the records that PostgreSQL rejects are dead-lettered, and the rest of their batch is stored",
  { tags: "slow" },
  async () => {
    await using fixture = await openWorkerFixture();
    const good = eventRecords(fixture, 60);
    // Random text does not compress enough to fit in an index entry.
    const tooWide = (): OutgoingRecord =>
      eventRecord(fixture, accepted({ source: `/${randomBytes(6_000).toString("hex")}` }));
    const [one, other] = [tooWide(), tooWide()];
    await fixture.publish(
      ...good.slice(0, 17),
      one,
      ...good.slice(17, 40),
      foreign(fixture, {}),
      other,
      ...good.slice(40),
    );
    await using worker = fixture.work();
    await expect.poll(() => fixture.committed(0), soon).toBe(63n);
    expect(await fixture.checkpoint(0)).toBe(63n);
    expect(await fixture.rows()).toBe(60);

    const letters = (await fixture.read(fixture.deadLetters)).map(
      ({ value }) => (JSON.parse(String(value)) as { data: Letter }).data,
    );
    const unpersistable = letters.filter(({ reason }) => reason === "UNPERSISTABLE");
    expect(unpersistable.map(({ offset }) => offset)).toEqual([17, 42]);
    expect(unpersistable.map(({ value, headers }) => ({ value, headers }))).toEqual(
      [one, other].map(asReceived).map(({ value, headers }) => ({
        value: base64(value),
        headers: headers.map(([name, content]) => [name, base64(content)]),
      })),
    );
    expect(unpersistable[0]!.detail).toMatch(/^PostgreSQL rejected it: index row/);
    expect(letters).toHaveLength(3);
    expect(await worker.metric('weir_persist_records_total{outcome="dead_lettered"}')).toBe(3);
    expect(await worker.metric('weir_persist_records_total{outcome="written"}')).toBe(60);
    expect(await worker.metric('weir_persist_records_total{outcome="duplicate"}')).toBe(0);
  },
);

/** The record of an event, and those of `count` different events with its identity. */
function conflicting(fixture: WorkerFixture, count: number): OutgoingRecord[] {
  const { event } = accepted();
  return Array.from({ length: count + 1 }, (_, index) =>
    eventRecord(fixture, accepted({ ...event, type: `t${index}` })),
  );
}

test(
  "conflicts are dead letters before the checkpoint passes them, are logged once, and stay as they are in a rewind",
  { tags: "slow" },
  async () => {
    await using fixture = await openWorkerFixture();
    await fixture.publish(...conflicting(fixture, 150), ...eventRecords(fixture, 1));
    {
      await using failing = fixture.work({ deadLetters: "missing", publishTimeoutMs: 100 });
      await expect
        .poll(() => failing.metric('weir_persist_batches_total{outcome="failed"}'), soon)
        .toBeGreaterThan(0);
      expect([(await fixture.checkpoint(0)) ?? 0n, await fixture.rows()]).toEqual([0n, 0]);
    }
    {
      await using worker = fixture.work();
      await expect.poll(() => fixture.committed(0), soon).toBe(152n);
      expect(await worker.metric('weir_persist_records_total{outcome="conflict"}')).toBe(150);
      expect(await worker.metric('weir_persist_records_total{outcome="dead_lettered"}')).toBe(0);
      expect(await worker.metric('weir_dead_letters_total{reason="CONFLICT"}')).toBe(150);
      expect(worker.log.lines.filter(([level]) => level === "warn")).toMatchObject([
        ["warn", expect.stringContaining("same identity"), { conflicts: 150, deadLetters: 150 }],
      ]);
    }
    await fixture.db.pool.query("update consumer.checkpoint set next_offset = 0");
    await using _again = fixture.work();
    await expect.poll(() => fixture.checkpoint(0), soon).toBe(152n);
    expect([await fixture.rows(), (await fixture.read(fixture.deadLetters)).length]).toEqual([2, 150]);
  },
);

interface Letter {
  readonly reason: DeadLetterReason;
  readonly detail: string;
  readonly offset: number;
  readonly headers: unknown;
  readonly value: string | null;
}
