import { describe, test } from "vitest";

import { encodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { timestampFrom } from "#core/encoding/timestamp.ts";
import { createDeadLetterBulkReader } from "#event-log/dead-letters/bulk-reader.ts";
import { type LogStarts, readDeadLetter, type DeadLetterLookup } from "#event-log/dead-letters/reader.ts";
import { type Admin, type OutgoingRecord } from "#event-log/log.ts";

import { type LogHarness } from "../support/event-log/harness.ts";

const GROUP = "group";

/** Builds the dead letter for a record of partition 0 with a value of the given size. */
function deadLetterRecord(topic: string, offset: bigint, bytes = 10): OutgoingRecord {
  const deadLetter = encodeDeadLetter({
    reason: "MALFORMED",
    detail: "made by a test",
    group: GROUP,
    position: { topic: "events", partition: 0, offset },
    timestamp: 5,
    attempt: 0,
    key: null,
    headers: [],
    value: new Uint8Array(bytes).fill(Number(offset)),
    time: timestampFrom(1_700_000_000, 0),
  });
  return { topic, partition: 0, ...deadLetter, timestamp: Date.now() };
}

/** States how dead letters are found in the log. */
export function describeDeadLetters(harness: LogHarness): void {
  const { admin } = harness.eventLog;

  async function topicWith(records: (topic: string) => readonly OutgoingRecord[]): Promise<string> {
    const topic = await harness.topic(1);
    // One batch each, so that the number of fetches depends on the reader.
    const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
    await using producer = harness.eventLog.createProducer({ topics, telemetry: harness.telemetry });
    for (const record of records(topic)) await producer.publish(record);
    return topic;
  }

  /** An admin that counts its fetches. */
  function counting(): Pick<Admin, "readFrom" | "readAt" | "findByKey" | "logRanges" | "hasTopic"> & {
    /** The call count of a method. */
    readonly calls: (name: keyof Admin) => number;
  } {
    const names: string[] = [];
    return {
      calls: (name) => names.filter((each) => each === name).length,
      readFrom(...call) {
        names.push("readFrom");
        return admin.readFrom(...call);
      },
      readAt(...call) {
        names.push("readAt");
        return admin.readAt(...call);
      },
      findByKey(...call) {
        names.push("findByKey");
        return admin.findByKey(...call);
      },
      logRanges: (...call) => admin.logRanges(...call),
      hasTopic: (...call) => admin.hasTopic(...call),
    };
  }

  const lookup = (topic: string, offset: bigint, knownOffset: bigint | undefined) => ({
    group: GROUP,
    topic: "events",
    partition: 0,
    offset,
    letterPosition: knownOffset === undefined ? undefined : { topic, partition: 0, offset: knownOffset },
    time: BigInt(Date.now() - 10_000) * 1_000n,
  });

  describe("dead letters", { concurrent: harness.isConcurrent }, () => {
    test("are read correctly in a few fetches", async ({ expect }) => {
      const offsets = Array.from({ length: 60 }, (_, index) => BigInt(index));
      const topic = await topicWith((name) =>
        offsets.map((offset) => deadLetterRecord(name, offset, 60_000)),
      );
      const counted = counting();
      const reader = createDeadLetterBulkReader(counted, { name: topic, partitions: 1 });
      for (const offset of offsets) {
        const deadLetter = await reader.read(lookup(topic, offset, offset));
        expect(deadLetter).toMatchObject({ ok: true, value: { position: { offset } } });
      }
      // Each is 80 kB, and a fetch returns 1 MiB.
      expect(counted.calls("readFrom")).toBeLessThan(10);
    });

    test("are found by key if their position is stale or unknown", async ({ expect }) => {
      const topic = await topicWith((name) => [
        deadLetterRecord(name, 1n),
        deadLetterRecord(name, 2n),
        deadLetterRecord(name, 3n),
      ]);
      const reader = createDeadLetterBulkReader(admin, { name: topic, partitions: 1 });
      for (const knownOffset of [0n, undefined])
        expect(await reader.read(lookup(topic, 2n, knownOffset))).toMatchObject({
          ok: true,
          value: { position: { offset: 2n } },
        });
    });

    test("are undefined if deleted, and rejected if the record under their key is invalid", async ({
      expect,
    }) => {
      const topic = await topicWith((name) => [
        deadLetterRecord(name, 1n),
        { ...deadLetterRecord(name, 2n), value: Buffer.from("{}") },
        deadLetterRecord(name, 3n),
      ]);
      await harness.deleteRecords(topic, 0, 1n);
      const reader = createDeadLetterBulkReader(admin, { name: topic, partitions: 1 });
      expect(await reader.read(lookup(topic, 1n, 0n))).toBeUndefined();
      expect(await reader.read(lookup(topic, 2n, 1n))).toMatchObject({ ok: false });
      expect(await reader.read(lookup(topic, 9n, 2n))).toBeUndefined();
      expect(await reader.read(lookup(topic, 3n, 2n))).toMatchObject({ ok: true });
    });

    test("need only one lookup when many have been deleted", async ({ expect }) => {
      const offsets = Array.from({ length: 50 }, (_, index) => BigInt(index));
      const topic = await topicWith((name) => offsets.map((offset) => deadLetterRecord(name, offset)));
      await harness.deleteRecords(topic, 0, 49n);
      const of = { name: topic, partitions: 1 };
      const counted = counting();
      const reader = createDeadLetterBulkReader(counted, of);
      const starts: LogStarts = new Map();
      const readers = [
        (deadLetter: DeadLetterLookup) => reader.read(deadLetter),
        (deadLetter: DeadLetterLookup) => readDeadLetter(counted, of, deadLetter, starts),
      ];
      for (const read of readers) {
        for (const offset of offsets.slice(0, -1))
          expect(await read(lookup(topic, offset, offset))).toBeUndefined();
        expect(await read(lookup(topic, 49n, 49n))).toMatchObject({ ok: true });
      }
      expect([counted.calls("findByKey"), counted.calls("readFrom"), counted.calls("readAt")]).toEqual([
        0, 2, 3,
      ]);
      // A former dead-letter topic that has been deleted is not an error to retry.
      for (const each of [
        reader.read(lookup("weir.gone", 0n, 0n)),
        readDeadLetter(counted, of, lookup("weir.gone", 0n, 0n)),
      ])
        expect(await each).toBeUndefined();
      // The cached start offset does not apply to another topic.
      const other = await topicWith((name) => [deadLetterRecord(name, 0n)]);
      const there = lookup(other, 0n, 0n);
      expect(await readDeadLetter(counted, { name: other, partitions: 1 }, there, starts)).toMatchObject({
        ok: true,
      });
    });

    test("are undefined after one lookup if their partition no longer exists", async ({ expect }) => {
      const topic = await harness.topic(2);
      const counted = counting();
      // Cache metadata that includes both partitions.
      await counted.logRanges(topic);
      await harness.recreateTopic(topic, 1);
      const of = { name: topic, partitions: 1 };
      const reader = createDeadLetterBulkReader(counted, of);
      const starts: LogStarts = new Map();
      const there = { topic, partition: 1, offset: 0n };
      for (const offset of [1n, 2n]) {
        const deadLetter = { ...lookup(topic, offset, undefined), letterPosition: there };
        expect(await reader.read(deadLetter)).toBeUndefined();
        expect(await readDeadLetter(counted, of, deadLetter, starts)).toBeUndefined();
      }
      expect([counted.calls("readFrom"), counted.calls("readAt")]).toEqual([1, 1]);
    });
  });
}
