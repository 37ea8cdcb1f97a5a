/** @module-tag both-logs */
import { randomBytes } from "node:crypto";

import { expect, test } from "vitest";

import { getEvent } from "#event-store/postgres/lookup.ts";
import { type OutgoingRecord } from "#event-log/log.ts";

import { accepted, eventRecord, eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

const soon = { timeout: 30_000 };

test("a payload that PostgreSQL's text and jsonb cannot hold is stored byte for byte", async () => {
  await using fixture = await openWorkerFixture();
  const payloads = [
    "\0",
    '{"nul":"\\u0000"}',
    '{"nul":"\0"}',
    '{"half":"\\ud800"}',
    `{"digits":${"9".repeat(200_000)}}`,
    '{"beyond":1e999999999}',
    `${"[".repeat(20_000)}${"]".repeat(20_000)}`,
  ].map((text) => Buffer.from(text));
  payloads.push(Buffer.from([0xff, 0xfe, 0x00, 0xed, 0xa0, 0x80]));
  const events = payloads.map((bytes) =>
    accepted({ datacontenttype: "application/json", data: { bytes, protoType: undefined } }),
  );
  await fixture.publish(...events.map((event) => eventRecord(fixture, event)));
  await using worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(BigInt(events.length));
  for (const { event } of events) {
    const found = await getEvent(fixture.db, { source: event.source, id: event.id }, ALL_EVENTS);
    expect(Buffer.compare(found!.event.event.data!.bytes, event.data!.bytes)).toBe(0);
  }
  expect(await worker.metric('weir_persist_records_total{outcome="dead_lettered"}')).toBe(0);
});

test("an attribute that PostgreSQL cannot hold causes a dead letter with the right reason, and its neighbours are stored", async () => {
  await using fixture = await openWorkerFixture();
  const plain = (): OutgoingRecord => eventRecord(fixture, accepted());
  /** A record with one header added or replaced. */
  const withHeader = (name: string, value: Buffer): OutgoingRecord => {
    const record = plain();
    return { ...record, headers: [...record.headers.filter(([other]) => other !== name), [name, value]] };
  };
  const records: readonly (readonly [what: string, record: OutgoingRecord])[] = [
    ["INVALID_ATTRIBUTES", withHeader("ce_subject", Buffer.from("a\0b"))],
    ["INVALID_ATTRIBUTES", withHeader("ce_ext", Buffer.from("\0"))],
    ["INVALID_ATTRIBUTES", withHeader("ce_ext", Buffer.from([0xed, 0xa0, 0x80]))],
    ["UNPERSISTABLE", withHeader("ce_id", Buffer.from(randomBytes(6_000).toString("hex")))],
    ["UNPERSISTABLE", withHeader("ce_source", Buffer.from(`/${randomBytes(6_000).toString("hex")}`))],
  ];
  const good = eventRecords(fixture, records.length);
  await fixture.publish(...records.flatMap(([, record], index) => [good[index]!, record]));
  await using _worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(BigInt(2 * records.length));
  expect(await fixture.rows()).toBe(records.length);
  const { rows } = await fixture.db.pool.query<{ at: number; reason: string }>(
    `select "offset"::int as at, reason from consumer.dead_letter order by 1`,
  );
  expect(rows).toEqual(records.map(([reason], index) => ({ at: 2 * index + 1, reason })));
});
