import { randomBytes } from "node:crypto";

import { describe, test } from "vitest";

import { EventLogError } from "#event-log/errors.ts";
import { type OutgoingRecord } from "#event-log/log.ts";

import { type LogHarness, publishAll, textRecord, uniqueName } from "../support/event-log/harness.ts";

/** States how single records are read, without a group. */
export function describeReading(harness: LogHarness): void {
  const { admin } = harness.eventLog;

  describe("reading", { concurrent: harness.isConcurrent }, () => {
    test("a record is read intact at its offset, regardless of the rest of its batch", async ({ expect }) => {
      const topic = await harness.topic(2, { maxMessageBytes: 4_194_304 });
      const whole: OutgoingRecord = {
        topic,
        partition: 1,
        key: new Uint8Array([0xff, 0]),
        value: randomBytes(3_000_000),
        headers: [
          ["twice", randomBytes(3)],
          ["twice", null],
        ],
        timestamp: 1_700_000_000_123,
      };
      const before = Array.from({ length: 20 }, (_, at) => textRecord(topic, 1, `before ${at}`));
      await publishAll(harness, [...before, whole, textRecord(topic, 1, "after")], 4_194_304);
      const at = { topic, partition: 1 };
      const { key, value, headers, timestamp } = whole;
      expect(await admin.readAt(at, 20n)).toEqual({
        ...at,
        offset: 20n,
        timestamp,
        key: Buffer.from(key!),
        value,
        headers: headers.map(([name, content]) => [name, content && Buffer.from(content)]),
      });
      expect(String((await admin.readAt(at, 7n))?.value)).toBe("before 7");
      expect(String((await admin.readAt(at, 21n))?.value)).toBe("after");
    });

    test("there is no record past the end or before the start", async ({ expect }) => {
      const topic = await harness.topic(1);
      const at = { topic, partition: 0 };
      expect(await admin.readAt(at, 0n)).toBeUndefined();
      await publishAll(harness, [
        textRecord(topic, 0, "0"),
        textRecord(topic, 0, "1"),
        textRecord(topic, 0, "2"),
      ]);
      await harness.deleteRecords(topic, 0, 2n);
      expect(await admin.readAt(at, 1n)).toBeUndefined();
      expect(String((await admin.readAt(at, 2n))?.value)).toBe("2");
      expect(await admin.readAt(at, 3n)).toBeUndefined();
      expect(await admin.readAt(at, 1_000_000n)).toBeUndefined();
    });

    test("a missing topic or partition is an error, and the next request still works", async ({ expect }) => {
      const topic = await harness.topic(1);
      await publishAll(harness, [textRecord(topic, 0, "here")]);
      const missing = admin.readAt({ topic: uniqueName("missing"), partition: 0 }, 0n);
      await expect(missing).rejects.toThrow(EventLogError);
      await expect(admin.readAt({ topic, partition: 1 }, 0n)).rejects.toThrow(EventLogError);
      expect(String((await admin.readAt({ topic, partition: 0 }, 0n))?.value)).toBe("here");
    });

    test("offsets are found by timestamp, but not after the last record", async ({ expect }) => {
      const topic = await harness.topic(2);
      const [first, second] = [1_700_000_000_000, 1_700_000_001_000];
      await publishAll(
        harness,
        [first, second].map((timestamp) => ({ ...textRecord(topic, 1, "a"), timestamp })),
      );
      const at = (timestamp: number, partition = 1) => admin.offsetAt({ topic, partition }, timestamp);
      expect(await at(0)).toBe(0n);
      expect(await at(first)).toBe(0n);
      expect(await at(first + 1)).toBe(1n);
      expect(await at(second + 1)).toBeUndefined();
      expect(await at(0, 0)).toBeUndefined();
    });

    test("a key search starts at a timestamp and scans a limited number of records", async ({ expect }) => {
      const topic = await harness.topic(1);
      const at = { topic, partition: 0 };
      const records = Array.from({ length: 3_000 }, (_, n) => ({
        ...textRecord(topic, 0, `${n} ${"x".repeat(600)}`),
        key: Buffer.from(`key ${n % 2_000}`),
        timestamp: 1_700_000_000_000 + n * 10,
      }));
      await publishAll(harness, records);
      const find = async (key: string, since: number, maxRecords = 10_000): Promise<bigint | undefined> =>
        (await admin.findByKey(at, Buffer.from(key), { since, maxRecords }))?.offset;
      expect(await find("key 500", 0)).toBe(500n);
      expect(await find("key 1999", 1_700_000_000_000)).toBe(1_999n);
      // Starting after the key's first record finds its second.
      expect(await find("key 500", 1_700_000_005_001)).toBe(2_500n);
      expect(await find("key 1500", 1_700_000_015_001)).toBeUndefined();
      expect(await find("no key", 0)).toBeUndefined();
      expect(await find("key 0", 1_800_000_000_000)).toBeUndefined();
      // The search stops after the first 1 MiB fetch, because that exceeds the record limit.
      expect(await find("key 1999", 0, 10)).toBeUndefined();
    });
  });
}
