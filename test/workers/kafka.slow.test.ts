/** @module-tag kafka */
import type { Message } from "kafkajs";
import { expect, test } from "vitest";

import { decodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { kafkajs } from "#event-log/kafka/kafkajs/library.ts";
import { type RecordHeader } from "#event-log/log.ts";

import { eventRecords, openWorkerFixture } from "../support/workers/fixture.ts";
import {
  createProducer,
  currentRedrive,
  idOf,
  letters,
  replayedIds,
  run,
  soon,
  start,
  upTo,
} from "./redrive-fixture.ts";
import { POISON, poison, raiseFor } from "./rejections.ts";

// What workers meet only on Kafka: the transactions and records of other producers, and a broker's size limit.

test("skips offsets without a readable record, so that the lag reaches 0", async () => {
  await using fixture = await openWorkerFixture();
  await fixture.publish(...eventRecords(fixture, 3));
  const kafka = new kafkajs.Kafka({
    brokers: [...fixture.broker.connection.brokers],
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const foreign = kafka.producer({
    transactionalId: fixture.group,
    maxInFlightRequests: 1,
    idempotent: true,
  });
  await foreign.connect();
  const record = {
    key: null,
    value: Buffer.from("given up"),
    headers: [],
    partition: 0,
  } as unknown as Message;
  const transaction = await foreign.transaction();
  await transaction.send({ topic: fixture.events, messages: [record] });
  await transaction.abort();
  await foreign.disconnect();

  await using worker = fixture.work();
  // Three events, the aborted record and the abort marker.
  await expect.poll(() => fixture.committed(0), soon).toBe(5n);
  expect(await fixture.checkpoint(0)).toBe(5n);
  expect(await fixture.rows()).toBe(3);
  expect(await worker.metric('weir_persist_records_total{outcome="dead_lettered"}')).toBe(0);
  expect(await worker.metric('weir_persist_skipped_total{kind="NO_RECORD"}')).toBe(2);
  const { rows } = await fixture.db.pool.query(
    "select from_offset::int, to_offset::int, kind from consumer.skip",
  );
  expect(rows).toEqual([{ from_offset: 3, to_offset: 5, kind: "NO_RECORD" }]);
});

test("gaps between records are recorded as skips, even if part of the batch is rejected", async () => {
  await using fixture = await openWorkerFixture();
  await raiseFor(fixture, POISON, "22000");
  const abort = (...texts: string[]): Promise<void> =>
    fixture.broker.transactions(
      fixture.events,
      texts.map((text) => ["abort", text]),
    );
  // Each aborted transaction takes two offsets: the record and the abort marker.
  await abort("a");
  await fixture.publish(...eventRecords(fixture, 2), poison(fixture));
  await abort("b", "c");
  await fixture.publish(...eventRecords(fixture, 3));
  await abort("d");
  await using worker = fixture.work();
  await expect.poll(() => fixture.committed(0), soon).toBe(14n);
  const { rows } = await fixture.db.pool.query<{ at: number; kind: string }>(
    `select generate_series(from_offset, to_offset - 1)::int as at, kind from consumer.skip
     union all select "offset"::int, reason from consumer.dead_letter
     union all select "offset"::int, 'row' from events.event order by at`,
  );
  expect(rows.map(({ at }) => at)).toEqual(Array.from({ length: 14 }, (_, at) => at));
  const kinds = Map.groupBy(rows, ({ kind }) => kind);
  expect(new Map([...kinds].map(([kind, found]) => [kind, found.length]))).toEqual(
    new Map([
      ["NO_RECORD", 8],
      ["UNPERSISTABLE", 1],
      ["row", 5],
    ]),
  );
  expect(await worker.metric('weir_persist_skipped_total{kind="NO_RECORD"}')).toBe(8);
});

test.each<readonly [string, readonly RecordHeader[]]>([
  // They are more than a call can take as arguments, and as JSON they are larger than any record of the events topic.
  ["200,000 headers of three bytes", Array.from({ length: 200_000 }, () => ["a", null] as const)],
  [
    "a header name of control characters, each six bytes in JSON",
    [["\u0001".repeat(1_900_000), Buffer.from("x")]],
  ],
])(
  "a record that is much larger as JSON is still dead-lettered in full: %s",
  async (_, headers) => {
    await using fixture = await openWorkerFixture();
    // Weir's producer estimates record sizes conservatively and would reject this one.
    const kafka = new kafkajs.Kafka({
      brokers: [...fixture.broker.connection.brokers],
      logLevel: kafkajs.logLevel.NOTHING,
    });
    const foreignProducer = kafka.producer();
    await foreignProducer.connect();
    const message = { key: null, value: null, headers, partition: 0 } as unknown as Message;
    await foreignProducer.send({ topic: fixture.events, messages: [message] });
    await foreignProducer.disconnect();
    await fixture.publish(...eventRecords(fixture, 1));
    await using _worker = fixture.work();
    await expect.poll(() => fixture.committed(0), soon).toBe(2n);
    expect(await fixture.rows()).toBe(1);
    const [letter, ...others] = await fixture.read(fixture.deadLetters);
    expect(others).toEqual([]);
    const decoded = decodeDeadLetter(letter!.value!);
    expect(decoded.ok && decoded.value.headers.length).toBe(headers.length);
    expect(decoded.ok && decoded.value.headers[0]![0] === headers[0]![0]).toBe(true);
  },
  60_000,
);

test("counts and skips records that Kafka rejects or that are too large to replay", async () => {
  await using fixture = await openWorkerFixture();
  await letters(fixture, 40, (record, index) =>
    // This fits in the topic, but not with the replay headers.
    index === 7 ? { ...record, value: new Uint8Array(2 * 1024 * 1024 - 61 - 200) } : record,
  );
  const redrive = await start(fixture);
  await using producer = createProducer(fixture, fixture.events, 16 * 1024 * 1024);
  await using running = run(fixture, {
    producer: {
      // The broker rejects these, each in a batch with other records.
      publish: (record, signal) =>
        producer.publish(
          idOf(record).endsWith("5") ? { ...record, value: new Uint8Array(3_000_000) } : record,
          signal,
        ),
    },
  });
  await expect.poll(async () => (await currentRedrive(fixture, redrive)).state, soon).toBe("COMPLETED");
  expect(await currentRedrive(fixture, redrive)).toMatchObject({
    error: undefined,
    counts: { REPLAYED: 35, REFUSED: 4, TOO_LARGE: 1 },
  });
  const left = [5, 7, 15, 25, 35];
  expect((await replayedIds(fixture)).toSorted((a, b) => a - b)).toEqual(
    upTo(40).filter((id) => !left.includes(id)),
  );
  const { rows } = await fixture.db.pool.query<{ offset: string }>(
    'select "offset" from consumer.dead_letter where replayed_at is null order by "offset"',
  );
  expect(rows.map(({ offset }) => Number(offset))).toEqual(left);
  await expect.poll(() => running.metric('weir_redrive_letters_total{outcome="too_large"}'), soon).toBe(1);
  expect(await running.metric('weir_redrive_letters_total{outcome="refused"}')).toBe(4);
  expect(running.lines().filter((line) => line.includes("the redrive skips it"))).toHaveLength(4);
});
