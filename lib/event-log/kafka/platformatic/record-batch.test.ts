import { Reader, readRecordsBatch } from "@platformatic/kafka";
import * as fc from "fast-check";
import { expect, test } from "vitest";

import { asReceived } from "#core/testing/record-message.ts";
import { BATCH_OVERHEAD, recordSize, SHARED_OVERHEAD } from "#core/record-size.ts";

import { readBatches } from "./batch-reader.ts";
import { encodeRecordBatch } from "./record-batch.ts";

// These tests decode batches with the library. test/kafka checks that brokers and the other client accept them.

const bytes = fc.uint8Array({ maxLength: 200 });
const maybe = fc.option(bytes);
const text = fc.string({ unit: "grapheme", maxLength: 40 });
const record = fc.record({
  topic: fc.constant("t"),
  partition: fc.constant(0),
  key: maybe,
  value: maybe,
  headers: fc.array(fc.tuple(text, fc.oneof(maybe, text)), { maxLength: 70 }),
  timestamp: fc.oneof(fc.integer({ min: 0, max: 1_000 }), fc.integer({ min: -(2 ** 42), max: 2 ** 42 })),
});
const records = fc.array(record, { minLength: 1, maxLength: 150 });
const state = { producerId: 4_000_000_000n, producerEpoch: 7, sequence: 2 ** 31 - 1 };

const plain = (part: Uint8Array | null): number[] | null => part && [...part];

test.each(["none", "gzip", "zstd"] as const)(
  "a record batch round-trips with %s compression",
  async (compression) => {
    await fc.assert(
      fc.property(records, async (given) => {
        const batch = readRecordsBatch(Reader.from(await encodeRecordBatch(given, state, compression)));
        expect(batch).toMatchObject({
          magic: 2,
          attributes: { none: 0, gzip: 1, zstd: 4 }[compression],
          lastOffsetDelta: given.length - 1,
          firstTimestamp: BigInt(given[0]!.timestamp),
          maxTimestamp: BigInt(Math.max(...given.map(({ timestamp }) => timestamp))),
          producerId: state.producerId,
          producerEpoch: state.producerEpoch,
          firstSequence: state.sequence,
        });
        const read = batch.records.map((each) => ({
          offset: each.offsetDelta,
          timestamp: Number(batch.firstTimestamp + each.timestampDelta),
          key: plain(each.key),
          value: plain(each.value),
          headers: each.headers.map(([name, content]) => [String(name), plain(content)]),
        }));
        expect(read).toEqual(
          given.map(asReceived).map(({ key, value, headers, timestamp }, offset) => ({
            offset,
            timestamp,
            key: plain(key),
            value: plain(value),
            headers: headers.map(([name, content]) => [name.toWellFormed(), plain(content)]),
          })),
        );
      }),
      { numRuns: 50 },
    );
  },
);

const partition = { topic: "t", partition: 3 };

test.each(["none", "gzip", "zstd"] as const)(
  "our reader agrees with the library's on %s",
  async (compression) => {
    await fc.assert(
      fc.property(records, async (given) => {
        const encoded = await encodeRecordBatch(given.slice(0, 20), state, compression);
        const expected = readRecordsBatch(Reader.from(encoded));
        const [batch] = readBatches(encoded, partition);
        expect(batch).toMatchObject({
          producerId: state.producerId,
          lastOffset: BigInt(expected.lastOffsetDelta),
        });
        // Replays copy records by spreading them.
        expect(batch!.records.map((each) => ({ ...each }))).toEqual(
          expected.records.map(({ offsetDelta, timestampDelta, key, value, headers }) => ({
            ...partition,
            offset: BigInt(offsetDelta),
            timestamp: Number(expected.firstTimestamp + timestampDelta),
            key,
            value,
            headers: headers.map(([name, content]) => [String(name), content]),
          })),
        );
      }),
      { numRuns: 20, seed: 1 },
    );
  },
);

test("the reader leaves out a truncated last batch, and rejects a batch with missing records", async () => {
  const batch = await encodeRecordBatch(await fc.sample(record, { numRuns: 2, seed: 1 }), state, "none");
  for (const length of [0, 5, 12, batch.length - 1])
    expect(readBatches(Buffer.concat([batch, batch.subarray(0, length)]), partition)).toHaveLength(1);
  batch.writeInt32BE(3, 57);
  expect(() => readBatches(batch, partition)).toThrow("t partition 3, offset 0: the record batch is corrupt");
});

test("a record's size is exact on its own and within the shared overhead in a larger batch", async () => {
  await fc.assert(
    fc.property(records, async (given) => {
      const alone = await encodeRecordBatch(given.slice(0, 1), state, "none");
      expect(alone.length).toBe(BATCH_OVERHEAD + recordSize(given[0]!));
      const together = await encodeRecordBatch(given, state, "none");
      const most = given.reduce((sum, each) => sum + recordSize(each) + SHARED_OVERHEAD, BATCH_OVERHEAD);
      expect(together.length).toBeLessThanOrEqual(most);
    }),
    { numRuns: 100 },
  );
});
