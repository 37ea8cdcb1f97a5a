/** @module-tag both-logs */
import { createHash, randomBytes } from "node:crypto";

import { describe, expect, test } from "vitest";

import { getEvent } from "#event-store/postgres/lookup.ts";
import { type AcceptedEvent, type StoredEvent } from "#core/event.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { eventItem } from "#core/erasures/erasure.ts";
import { withNewId } from "#event-log/dead-letters/conflicts.ts";
import { transaction } from "#postgres/db/tx.ts";
import { addItems, createListCheck } from "#postgres/erasures/list.ts";

import { createConflictCheck } from "../../workers/persist/conflicts.ts";
import {
  accepted,
  type WorkerFixture,
  eventRecord,
  eventRecords,
  openWorkerFixture,
} from "../support/workers/fixture.ts";

/** Long enough for a member to join and a batch to be stored on a busy machine. */
const soon = { timeout: 30_000, interval: 50 };

async function stored(fixture: WorkerFixture, { event }: AcceptedEvent): Promise<StoredEvent | undefined> {
  return (await getEvent(fixture.db, { source: event.source, id: event.id }, ALL_EVENTS))?.event;
}

describe("the persist role", () => {
  test("stores every event byte for byte, then commits its offset", async () => {
    await using fixture = await openWorkerFixture();
    const data = (bytes: Uint8Array, protoType?: string): AcceptedEvent["event"]["data"] => ({
      bytes,
      protoType,
    });
    const events = [
      accepted(),
      accepted({ data: data(new Uint8Array()) }),
      accepted({ data: data(randomBytes(700_000)), datacontenttype: "application/octet-stream" }),
      accepted({
        data: data(Buffer.from('{"b":1,"a":12345678901234567890.10}')),
        datacontenttype: "application/json",
      }),
      accepted({ data: data(Buffer.from([0x00, 0xff, 0xc3, 0x28])), datacontenttype: "text/plain" }),
      accepted({
        data: data(randomBytes(64), "type.googleapis.com/acme.Order"),
        datacontenttype: "application/protobuf",
      }),
      accepted(
        {
          source: "/s%C3%BC%C3%9F?q=1#frag",
          id: '100% ‰ "quoted" 日本',
          subject: "order/17",
          time: parseTimestamp("2026-11-01T10:30:00.123456789+01:00"),
          dataschema: "https://acme.example/order.json",
          extensions: new Map([
            ["severitytext", "WARN"],
            ["tags", "eu, retail"],
          ]),
        },
        {
          principal: "bob",
          traceParent: `00-${"ab".repeat(16)}-${"cd".repeat(8)}-01`,
          traceState: "vendor=1",
        },
      ),
    ];
    await fixture.publish(...events.map((event) => eventRecord(fixture, event)));
    await using worker = fixture.work();
    await expect.poll(() => fixture.committed(0), soon).toBe(BigInt(events.length));
    expect(await fixture.checkpoint(0)).toBe(BigInt(events.length));
    for (const [index, event] of events.entries()) {
      const expected = { ...event, position: { topic: fixture.events, partition: 0, offset: BigInt(index) } };
      expect(hashed(await stored(fixture, event))).toEqual(hashed(expected));
    }
    expect(await worker.metric('weir_persist_records_total{outcome="written"}')).toBe(events.length);
    expect(await worker.metric('weir_persist_records_total{outcome="duplicate"}')).toBe(0);
    expect(worker.role.unhealthyReason).toBeUndefined();
    const partition = `group="${fixture.group}",topic="${fixture.events}",partition="0"`;
    await expect
      .poll(() => worker.metric(`weir_consumer_partitions{group="${fixture.group}",state="assigned"}`))
      .toBe(1);
    expect(await worker.metric(`weir_consumer_lag{${partition}}`)).toBe(0);
  });

  test("distinguishes duplicates from redeliveries, and stores each event once", async () => {
    await using fixture = await openWorkerFixture();
    const records = eventRecords(fixture, 50);
    await fixture.publish(...records);
    {
      await using _first = fixture.work();
      await expect.poll(() => fixture.committed(0), soon).toBe(50n);
    }
    // Send half of the events again, and delete both the checkpoint and the log's committed offsets.
    await fixture.publish(...records.slice(25));
    await fixture.db.pool.query("delete from consumer.checkpoint");
    await fixture.forgetGroup();
    await using again = fixture.work();
    await expect.poll(() => fixture.committed(0), soon).toBe(75n);
    expect(await fixture.rows()).toBe(50);
    // A redelivered record already has its event row. A record that was sent twice gets a duplicate row.
    expect(await again.metric('weir_persist_records_total{outcome="redelivered"}')).toBe(50);
    expect(await again.metric('weir_persist_records_total{outcome="duplicate"}')).toBe(25);
    const { rows } = await fixture.db.pool.query(
      'select "offset"::int as at, differs from events.duplicate order by 1',
    );
    expect(rows).toEqual(Array.from({ length: 25 }, (_, index) => ({ at: 50 + index, differs: false })));
    expect(await again.metric('weir_persist_records_total{outcome="written"}')).toBe(0);
  });

  test(
    "stores thousands of events from several partitions without loss or duplicates",
    { tags: "slow" },
    async () => {
      await using fixture = await openWorkerFixture(3);
      const records = [0, 1, 2].flatMap((partition) => eventRecords(fixture, 1_500, partition));
      await fixture.publish(...records);
      await using worker = fixture.work();
      await expect.poll(() => fixture.rows(), soon).toBe(4_500);
      for (const partition of [0, 1, 2]) expect(await fixture.checkpoint(partition)).toBe(1_500n);
      expect(await worker.metric('weir_persist_records_total{outcome="duplicate"}')).toBe(0);
    },
  );
});

/** Replaces the payload with its hash, to keep diffs small. */
function hashed(found: StoredEvent | undefined): unknown {
  if (found === undefined) return undefined;
  const { data } = found.event;
  const hash = data && {
    ...data,
    bytes: `${data.bytes.length} bytes ${createHash("sha256").update(data.bytes).digest("hex")}`,
  };
  return { ...found, event: { ...found.event, data: hash } };
}

test("a conflict with a query gets no dead letter if its copy was erased under the id that 0.5.0 gave it", async () => {
  await using fixture = await openWorkerFixture();
  const conflictOf = (id: string): StoredEvent => ({
    ...accepted({
      id,
      source: "/sources/in",
      time: undefined,
      extensions: new Map([["providerquery", "shop=b"]]),
    }),
    principal: "sources/in",
    position: { topic: fixture.events, partition: 0, offset: 0n },
  });
  const item = { ...eventItem(withNewId(conflictOf("erased"), {})), erasedAt: 1n, erasedBy: "bob" };
  await transaction(fixture.db, (tx) => addItems(tx, 1n, [item]));
  const needDeadLetters = createConflictCheck(createListCheck(fixture.db));
  expect(await needDeadLetters(["erased", "other"].map(conflictOf))).toEqual([false, true]);
});
