import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { type Written } from "#core/store/writer.ts";
import { keyOf } from "#opensearch/document.ts";
import { createOpenSearchWriter } from "#opensearch/writer.ts";
import { transaction } from "#postgres/db/tx.ts";

import { type EventSketch, sketchEvent } from "../postgres/fixture.ts";
import { useOpenSearch } from "./fixture.ts";

const suite = useOpenSearch();
const writer = () => createOpenSearchWriter(suite.cluster, suite.db);

/** Writes the documents, but does not commit. */
const begin = (...events: StoredEvent[]) => writer().write([{ events, logSince: "-infinity" }]);
const commit = async (...events: StoredEvent[]): Promise<Written> =>
  (await transaction(suite.db, await begin(...events)))[0]!;
const fetch = (...events: StoredEvent[]) =>
  transaction(suite.db, (tx) => writer().fetch(tx, events.map(keyOf)));

/** Records of one event, each in a partition of its own. */
function records(sketch: Partial<EventSketch> = {}): readonly [StoredEvent, StoredEvent, StoredEvent] {
  const [id, topic, now] = [randomUUID(), randomUUID(), Date.now()];
  const common = { id, topic, offset: 5n, time: new Date(now).toISOString(), ...sketch };
  const at = (partition: number) => sketchEvent({ ...common, partition, acceptTime: now + partition });
  return [at(0), at(1), at(2)];
}

test("a document that was never committed is new to the next batch with its record, and then a redelivery", async () => {
  const [event] = records({ data: Uint8Array.of(0xff, 0) });
  await begin(event);
  expect(await commit(event)).toEqual({ written: [event], repeated: [] });
  expect(await commit(event)).toEqual({
    written: [],
    repeated: [{ event, isSamePosition: true, differs: false }],
  });
  expect(await fetch(event, sketchEvent({ offset: 0n }))).toEqual([event, undefined]);
});

test("a duplicate adopts a document only while that is not committed", async () => {
  const [first, second, third] = records({ data: Buffer.from("\uFEFFtext") });
  const asDuplicate = (event: StoredEvent) => [{ event, isSamePosition: false, differs: false }];
  await begin(first);
  expect(await commit(second)).toEqual({ written: [], repeated: asDuplicate(second), adopted: [first] });
  await commit(first);
  expect(await commit(third)).toEqual({ written: [], repeated: asDuplicate(third) });
});

test("a retry of an event without a time finds the document of a batch that did not commit", async () => {
  const [first, retry] = records({ time: undefined });
  await begin(first);
  expect(await commit(retry)).toMatchObject({
    written: [],
    repeated: [{ event: { ...retry, acceptTime: first.acceptTime } }],
    adopted: [first],
  });
});
