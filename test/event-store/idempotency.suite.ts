import { randomUUID } from "node:crypto";
import { beforeEach, expect, test } from "vitest";

import { eventItem } from "#core/erasures/erasure.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Duplicate, fullKeyOf } from "#core/store/writer.ts";
import { transaction } from "#postgres/db/tx.ts";
import { addItems, createListCheck } from "#postgres/erasures/list.ts";

import { type EventSketch, sketchEvent } from "../support/postgres/fixture.ts";
import { erase, type StoreUnderTest, write } from "../support/event-store/fixture.ts";

type Sketch = Partial<EventSketch> & { readonly tenant?: string };

/** Tests how `EventWriter.write` treats idempotency keys. */
export function testIdempotency(subject: StoreUnderTest): void {
  const now = Date.now();
  let source: string;
  let offset = 0;
  beforeEach(() => void (source = `/${randomUUID()}`));

  /** Unless the sketch says otherwise, each has an id, a time and an offset of its own. */
  function keyed(key: string | undefined, { tenant, ...sketch }: Sketch = {}): StoredEvent {
    const extensions = new Map<string, string>();
    if (tenant !== undefined) extensions.set("tenant", tenant);
    if (key !== undefined) extensions.set("weiridempotencykey", key);
    const acceptTime = now + ++offset;
    const time = new Date(acceptTime).toISOString();
    return sketchEvent({
      topic: source,
      source,
      offset: BigInt(offset),
      acceptTime,
      time,
      extensions,
      ...sketch,
    });
  }
  const identityOf = ({ event }: StoredEvent): Sketch => ({ id: event.id, time: event.time?.text });
  const offer = (...events: StoredEvent[]) => write(subject, events);
  const insert = async (...events: StoredEvent[]) => (await offer(...events)).written;
  const repeatOf = (first: StoredEvent, event: StoredEvent, differs = false): Duplicate => ({
    event,
    isSamePosition: false,
    differs,
    first: fullKeyOf(first),
  });

  test("an event repeats the first with its key, whatever its id, time and partition, also when both are read again", async () => {
    const first = keyed("k", { data: Buffer.from("paid") });
    const repeats = [
      { id: first.event.id },
      { partition: 1, time: "2020-01-01T00:00:00Z" },
      { time: undefined },
    ].map((change) => keyed("k", { data: Buffer.from("paid"), ...change }));
    const conflict = keyed("k", { data: Buffer.from("refunded") });
    const repeated = [...repeats.map((each) => repeatOf(first, each)), repeatOf(first, conflict, true)];
    expect(await offer(first, ...repeats, conflict)).toEqual({ written: [first], repeated });
    expect(await offer(...repeats, conflict)).toEqual({ written: [], repeated });
    expect(await offer(...repeats, conflict, first)).toEqual({
      written: [],
      repeated: [...repeated, { event: first, isSamePosition: true, differs: false }],
    });
    const stored = await subject.store.fetch(subject.db.pool, [first, ...repeats, conflict].map(fullKeyOf));
    expect(stored.filter((each) => each !== undefined)).toEqual([first]);
  });

  test("JSON is compared by value, whether the key or the identity is repeated, and text is not", async () => {
    const sent = (key: string | undefined, data: string, more: Sketch = {}) =>
      keyed(key, { datacontenttype: "application/json", data: Buffer.from(data), ...more });
    const [json, equal, other] = ['{"a":1,"b":2}', '{"b": 2, "a": 1.0}', '{"a":1.00000000000000001,"b":2}'];
    const [unkeyed, text] = [sent(undefined, json), { datacontenttype: "text/plain" }];
    await insert(sent("json", json), sent("text", json, text));
    const { repeated } = await offer(
      unkeyed,
      sent("json", equal),
      sent(undefined, equal, identityOf(unkeyed)),
      sent("json", other),
      sent(undefined, other, identityOf(unkeyed)),
      sent("json", equal, { type: "other" }),
      sent("text", equal),
      sent("text", equal, text),
    );
    expect(repeated.map(({ differs }) => differs)).toEqual([false, false, true, true, true, true, true]);
  });

  test("a key counts within its source and tenant, can have any length, and is none if it is empty", async () => {
    const long = Array.from({ length: 200 }, () => randomUUID()).join("é");
    const events = [
      keyed("k"),
      keyed("k", { source: `${source}/other` }),
      keyed("k", { tenant: "a" }),
      keyed("k", { tenant: "b" }),
      keyed(""),
      keyed(""),
      keyed(`${long}1`),
      keyed(`${long}2`),
    ];
    expect(await insert(...events)).toEqual(events);
    expect(await insert(keyed("k", { tenant: "b" }), keyed(`${long}2`))).toEqual([]);
  });

  test("source, id and time come first, and an event that they keep from being stored does not take its key", async () => {
    const [stored, owner] = [keyed(undefined), keyed("taken")];
    await insert(stored, owner);
    const [free, taken] = ["free", "taken"].map((key) => keyed(key, identityOf(stored)));
    expect((await offer(free!, taken!)).repeated).toEqual(
      [free, taken].map((event) => ({ event, isSamePosition: false, differs: true })),
    );
    // Once it is erased, the stored event cannot show that it never had the key.
    await erase(subject, [stored], now);
    const [later, fresh, inBatch] = [keyed("free"), keyed(undefined), keyed("also free")];
    const events = [later, fresh, keyed("also free", identityOf(fresh)), inBatch];
    expect(await insert(...events)).toEqual([later, fresh, inBatch]);
    expect(await insert(keyed("free"), keyed("also free"))).toEqual([]);
  });

  test("a repeat of a key does not take its source and id", async () => {
    const first = keyed("k");
    const [repeat, retry, other] = ["k", "k", "other"].map((key) => keyed(key, { id: "a", time: undefined }));
    const { written, repeated } = await offer(first, repeat!, retry!, other!);
    expect(written.map(({ position }) => position)).toEqual([first.position, other!.position]);
    expect(repeated).toMatchObject(
      [repeat, retry].map((each) => ({ event: { position: each!.position }, differs: false })),
    );
  });

  test("concurrent writers store one event for each key", async () => {
    const keys = Array.from({ length: 40 }, (_, index) => `key ${index}`);
    const results = await Promise.all(
      [0, 1, 2, 3].map((partition) =>
        offer(...(partition % 2 === 0 ? keys : keys.toReversed()).map((key) => keyed(key, { partition }))),
      ),
    );
    const written = results.flatMap((each) => each.written);
    expect(written.map(({ event }) => event.extensions.get("weiridempotencykey")!).toSorted()).toEqual(
      keys.toSorted(),
    );
    const repeated = results.flatMap((each) => each.repeated);
    expect(repeated.filter(({ differs }) => !differs)).toHaveLength(3 * keys.length);
    expect(new Set(repeated.map(({ first }) => first?.eventId))).toEqual(
      new Set(written.map(({ event }) => event.id)),
    );
  });

  test("an erased event keeps its key, also if it was erased before it was stored", async () => {
    const secret = { data: Buffer.from("secret"), tenant: "a" };
    const [stored, logged] = [keyed("stored", secret), keyed("logged", secret)];
    await insert(stored);
    await erase(subject, [stored], now);
    const item = { ...eventItem(logged), erasedAt: BigInt(now) * 1_000n, erasedBy: "bob" };
    await transaction(subject.db, (tx) => addItems(tx, 1n, [item]));
    await insert(...(await createListCheck(subject.db)([logged])));
    const [found] = await subject.store.fetch(subject.db.pool, [fullKeyOf(logged)]);
    expect(found?.event).toMatchObject({ data: undefined, extensions: new Map([["tenant", "a"]]) });

    const [one, two] = [keyed("stored", secret), keyed("logged", secret)];
    const otherTenant = keyed("stored", { ...secret, ...identityOf(stored), tenant: "b" });
    expect(await offer(one, two, otherTenant)).toEqual({
      written: [],
      repeated: [
        repeatOf(stored, one),
        repeatOf(logged, two),
        { event: otherTenant, isSamePosition: false, differs: true },
      ],
    });
  });
}
