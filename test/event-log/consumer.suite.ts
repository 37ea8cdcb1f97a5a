import { describe, test } from "vitest";

import { asReceived } from "#core/testing/record-message.ts";
import { type ConsumerHandler, type OutgoingHeader, type OutgoingRecord } from "#event-log/log.ts";

import { consume } from "../support/event-log/consuming.ts";
import { type LogHarness, publishAll, textRecord, uniqueName } from "../support/event-log/harness.ts";

/** States how records are consumed in a group. */
export function describeConsumer(harness: LogHarness): void {
  const { admin } = harness.eventLog;

  /** An in-memory store with fencing, like the persist role's. It tracks each partition's values and next offset. */
  function createStore(partitions: number): {
    readonly values: readonly (readonly string[])[];
    member(): Pick<ConsumerHandler, "assigned" | "records">;
  } {
    const epochs = Array<number>(partitions).fill(0);
    const next = Array<bigint>(partitions).fill(0n);
    const values = Array.from({ length: partitions }, (): string[] => []);
    return {
      values,
      member() {
        const claims = new Map<number, number>();
        return {
          async assigned({ partition }) {
            epochs[partition]! += 1;
            claims.set(partition, epochs[partition]!);
            return next[partition]!;
          },
          async records({ partition }, records) {
            await new Promise(setImmediate);
            if (claims.get(partition) !== epochs[partition]) throw new Error("fenced");
            if (records[0]!.offset !== next[partition]) throw new Error("not the next record");
            values[partition]!.push(...records.map(({ value }) => String(value)));
            next[partition] = records.at(-1)!.offset + 1n;
          },
        };
      },
    };
  }

  /** Publishes `count` numbered records round-robin and returns their values. */
  async function publish(topic: string, partitions: number, from: number, count: number): Promise<string[]> {
    const values = Array.from({ length: count }, (_, index) => `${from + index}`);
    await publishAll(
      harness,
      values.map((value, index) => textRecord(topic, index % partitions, value)),
    );
    return values;
  }

  describe("a consumer", { concurrent: harness.isConcurrent }, () => {
    test("delivers a large record while another partition has a backlog", async ({ expect }) => {
      const topic = await harness.topic(2);
      const backlog = Array.from({ length: 40 }, () => textRecord(topic, 0, "a".repeat(200_000)));
      for (const record of [...backlog, textRecord(topic, 1, "b".repeat(900_000))])
        await publishAll(harness, [record]);

      await using consuming = consume(harness, topic);

      await expect.poll(() => consuming.values().length).toBe(41);
      const partitions = consuming.batches.flat().map(({ partition }) => partition);
      expect(partitions.indexOf(1)).toBeLessThan(backlog.length);
    });

    test("delivers every record in order, in batches that never overlap", async ({ expect }) => {
      const topic = await harness.topic(3);
      const values = await publish(topic, 3, 0, 3_000);
      await using consuming = consume(harness, topic, {}, { batchRecords: 200 });
      await expect.poll(() => consuming.values().length).toBe(3_000);
      for (const partition of [0, 1, 2]) {
        expect(consuming.values(partition)).toEqual(values.filter((_, index) => index % 3 === partition));
      }
      const offsets = consuming.batches.flat().filter(({ partition }) => partition === 1);
      expect(offsets.map(({ offset }) => offset)).toEqual(
        Array.from({ length: 1_000 }, (_, index) => BigInt(index)),
      );
      expect(Math.max(...consuming.batches.map(({ length }) => length))).toBe(200);
      expect(consuming.consumer.unhealthyReason).toBeUndefined();
      expect(consuming.consumer.assignment).toHaveLength(3);

      await publish(topic, 3, 3_000, 3);
      await expect.poll(() => consuming.values().length).toBe(3_003);
    });

    test("preserves bytes, repeated and null headers, empty values and tombstones", async ({ expect }) => {
      const topic = await harness.topic(1);
      const bytes = Uint8Array.from({ length: 256 }, (_, index) => index);
      const headers: OutgoingHeader[] = [
        ["a", bytes],
        ["b", null],
        ["a", new Uint8Array()],
        ["constructor", Uint8Array.of(1)],
        ["a", null],
        ["7", Uint8Array.of(2)],
        ["text", "größe 😀"],
      ];
      const records: OutgoingRecord[] = [
        {
          topic,
          partition: 0,
          key: bytes.subarray(10, 20),
          value: bytes,
          headers,
          timestamp: 1_700_000_000_123,
        },
        { topic, partition: 0, key: null, value: new Uint8Array(), headers: [], timestamp: 5 },
        {
          topic,
          partition: 0,
          key: new Uint8Array(),
          value: null,
          headers: [],
          timestamp: 1_700_000_000_000,
        },
      ];
      await publishAll(harness, records);
      await using consuming = consume(harness, topic);
      await expect.poll(() => consuming.batches.flat().length).toBe(3);
      const plain = (value: Uint8Array | null): number[] | null => value && [...value];
      const flat = ({ key, value, headers: list, ...rest }: OutgoingRecord): unknown => ({
        ...rest,
        key: plain(key),
        value: plain(value),
        headers: asReceived({ headers: list }).headers.map(([name, content]) => [name, plain(content)]),
      });
      expect(consuming.batches.flat().map(flat)).toEqual(
        records.map((record, index) => flat({ ...record, offset: BigInt(index) } as OutgoingRecord)),
      );
    });

    test("passes the offset range to the handler and starts at the offset it returns", async ({ expect }) => {
      const topic = await harness.topic(1);
      await publish(topic, 1, 0, 100);
      await harness.deleteRecords(topic, 0, 10n);
      const group = uniqueName("group");
      const { topicId, leaderEpoch } = (await admin.logRanges(topic)).get(0)!;
      {
        await using first = consume(harness, topic, { assigned: async () => 40n }, { group });
        await expect.poll(() => first.values().length).toBe(60);
        expect(first.values()[0]).toBe("40");
        expect(first.assigned).toEqual([
          [0, { start: 10n, end: 100n, committed: undefined, stable: 100n, topicId, leaderEpoch }],
        ]);
      }
      await using second = consume(harness, topic, { assigned: async () => 95n }, { group });
      await expect.poll(() => second.values()).toEqual(["95", "96", "97", "98", "99"]);
      expect(second.assigned).toEqual([
        [0, { start: 10n, end: 100n, committed: 100n, stable: 100n, topicId, leaderEpoch }],
      ]);
    });

    test("redelivers records after the handler throws, while other partitions continue", async ({
      expect,
    }) => {
      const topic = await harness.topic(2);
      await publish(topic, 2, 0, 20);
      const offered: string[] = [];
      let isBroken = true;
      await using consuming = consume(harness, topic, {
        async records({ partition }, records) {
          if (partition === 0) offered.push(records.map(({ value }) => String(value)).join());
          if (partition === 0 && isBroken) throw new Error("the database is unavailable");
        },
      });
      await expect.poll(() => consuming.values(1).length).toBe(10);
      await expect
        .poll(() => consuming.consumer.unhealthyReason)
        .toMatch(/partition 0: the database is unavailable/);
      await publish(topic, 2, 20, 20);
      await expect.poll(() => consuming.values(1).length).toBe(20);
      await expect.poll(() => offered.length).toBeGreaterThanOrEqual(2);
      isBroken = false;

      await expect.poll(() => consuming.values(0).length).toBe(20);
      expect(consuming.values(0)).toEqual(Array.from({ length: 20 }, (_, index) => `${index * 2}`));
      for (const again of offered.slice(1, 3)) expect(again.startsWith(offered[0]!)).toBe(true);
      expect(consuming.assigned.filter(([partition]) => partition === 0).length).toBeGreaterThanOrEqual(3);
      expect(consuming.assigned.filter(([partition]) => partition === 1)).toHaveLength(1);
      expect(consuming.consumer.unhealthyReason).toBeUndefined();
    });

    test("leaves a partition unread while claiming it fails or the start offset is out of range", async ({
      expect,
    }) => {
      const topic = await harness.topic(2);
      await publish(topic, 2, 0, 10);
      // A failure is reported until the next attempt ends, so each attempt waits for the test.
      const [second, third] = [Promise.withResolvers<bigint>(), Promise.withResolvers<bigint>()];
      const attempts = [
        () => Promise.reject(new Error("no claim")),
        () => second.promise,
        () => third.promise,
      ];
      await using consuming = consume(harness, topic, {
        assigned: async ({ partition }, log) => (partition === 0 ? attempts.shift()!() : log.start),
      });
      await expect.poll(() => consuming.consumer.unhealthyReason).toMatch(/partition 0: no claim/);
      await expect.poll(() => consuming.values(1).length).toBe(5);
      second.resolve(99n);
      await expect
        .poll(() => consuming.consumer.unhealthyReason)
        .toMatch(/offset 99 .* the log's range of 0 to 5/);
      expect(consuming.values(0)).toEqual([]);
      third.resolve(2n);
      await expect.poll(() => consuming.values(0)).toEqual(["4", "6", "8"]);
      expect(consuming.consumer.unhealthyReason).toBeUndefined();
    });

    test("on stop, finishes and commits the batch in flight and starts no other", async ({ expect }) => {
      const topic = await harness.topic(1);
      await publish(topic, 1, 0, 100);
      const started = Promise.withResolvers<void>();
      const finish = Promise.withResolvers<void>();
      const consuming = consume(
        harness,
        topic,
        {
          async records() {
            started.resolve();
            await finish.promise;
          },
        },
        { batchRecords: 30 },
      );
      await started.promise;
      const stopped = consuming.stop();
      finish.resolve();
      await stopped;
      expect(consuming.values()).toHaveLength(30);
      expect(consuming.revoked).toEqual([0]);
      expect(consuming.consumer.assignment).toEqual([]);
      expect(await admin.committedOffsets(consuming.group, topic)).toEqual(new Map([[0, 30n]]));
      expect(await admin.groupMembers(consuming.group)).toEqual([]);
    });

    test("commits the offset that it resumes from, if the previous owner did not", async ({ expect }) => {
      const topic = await harness.topic(1);
      await publish(topic, 1, 0, 5);
      await using consuming = consume(harness, topic, { assigned: async () => 5n });
      await expect.poll(() => admin.committedOffsets(consuming.group, topic)).toEqual(new Map([[0, 5n]]));
    });

    test.for([
      { when: "draining takes too long", drainMs: 100, isAsked: false },
      { when: "it is asked to cut draining short", drainMs: 3_600_000, isAsked: true },
    ])("aborts a handler when $when", async ({ drainMs, isAsked }, { expect }) => {
      const topic = await harness.topic(1);
      await publish(topic, 1, 0, 1);
      const started = Promise.withResolvers<void>();
      const consuming = consume(
        harness,
        topic,
        {
          async records(_partition, _records, signal) {
            started.resolve();
            await new Promise((_, reject) =>
              signal.addEventListener("abort", () => reject(new Error("aborted"))),
            );
          },
        },
        { drainMs },
      );
      await started.promise;
      const stopped = consuming.stop();
      if (isAsked) consuming.consumer.abortHandlers();
      await stopped;
      expect(consuming.values()).toEqual([]);
      expect(await admin.committedOffsets(consuming.group, topic)).toEqual(new Map());
    });

    test("gets a new start offset from the handler when the next records have been deleted", async ({
      expect,
    }) => {
      const topic = await harness.topic(1);
      await publish(topic, 1, 0, 10);
      const handling = Promise.withResolvers<void>();
      const blocked = Promise.withResolvers<void>();
      await using consuming = consume(
        harness,
        topic,
        {
          assigned: async (_partition, log) => (log.start > 0n ? log.start : 0n),
          async records(_partition, records) {
            handling.resolve();
            if (records[0]!.offset === 0n) await blocked.promise;
          },
        },
        { batchRecords: 5, topic: { name: topic, maxMessageBytes: 1_000 } },
      );
      // A first fetch that came later would get all the records before they are deleted.
      await handling.promise;
      await publish(topic, 1, 10, 500);
      await harness.deleteRecords(topic, 0, 400n);
      blocked.resolve();
      await expect.poll(() => consuming.values().at(-1)).toBe("509");
      expect(consuming.assigned.at(-1)).toEqual([0, expect.objectContaining({ start: 400n, end: 510n })]);
      const offsets = consuming.values().map(Number);
      const first = offsets.indexOf(400);
      expect(offsets.slice(first)).toEqual(Array.from({ length: 110 }, (_, index) => 400 + index));
      expect(offsets.slice(0, first)).toEqual(Array.from({ length: first }, (_, index) => index));
      await expect.poll(() => admin.committedOffsets(consuming.group, topic)).toEqual(new Map([[0, 510n]]));
    });

    test("waits for a missing topic and reports it", async ({ expect }) => {
      const topic = uniqueName("late");
      await using consuming = consume(harness, topic);
      await expect.poll(() => consuming.consumer.unhealthyReason).toMatch(harness.missingTopic);
      await harness.topic(1, { name: topic });
      await publish(topic, 1, 0, 1);
      await expect.poll(() => consuming.values()).toEqual(["0"]);
      expect(consuming.consumer.unhealthyReason).toBeUndefined();
    });

    test("rebalances as members join and leave without losing, duplicating or reordering records", async ({
      expect,
    }) => {
      const topic = await harness.topic(4);
      const group = uniqueName("group");
      const store = createStore(4);
      const stored = (): number => store.values.flat().length;
      const expected: string[] = [];
      const load = async (): Promise<void> => {
        expected.push(...(await publish(topic, 4, expected.length, 400)));
      };
      await using first = consume(harness, topic, store.member(), { group, batchRecords: 20 });
      await expect.poll(() => first.consumer.assignment.length).toBe(4);
      await load();
      {
        await using second = consume(harness, topic, store.member(), { group, batchRecords: 20 });
        const loading = load();
        await expect.poll(() => second.consumer.assignment.length).toBe(2);
        await loading;
        await load();
        await expect.poll(stored).toBe(expected.length);
        expect(first.consumer.assignment).toHaveLength(2);
        await load();
      }
      await expect.poll(() => first.consumer.assignment.length).toBe(4);
      await expect.poll(stored).toBe(expected.length);
      for (const [partition, values] of store.values.entries()) {
        expect(values).toEqual(expected.filter((_, index) => index % 4 === partition));
      }
    });
  });
}
