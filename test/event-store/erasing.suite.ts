import { randomUUID } from "node:crypto";
import { beforeAll, expect, test } from "vitest";

import { toErased } from "#core/erasures/erased.ts";
import { type StoredEvent } from "#core/event.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { ALL_EVENTS, limitedToTypes, type Visibility } from "#core/tenants/visibility.ts";
import { transaction } from "#postgres/db/tx.ts";

import { sketchEvent } from "../support/postgres/fixture.ts";
import {
  commit,
  createOracle,
  erase,
  FACET_FIELDS,
  facetOf,
  keyOf,
  offsetsOf,
  type StoreUnderTest,
  write,
} from "../support/event-store/fixture.ts";

const ERASE_TIME = 1_800_000_000_123;

/** Tests `EventWriter.erase`. */
export function testErasing(subject: StoreUnderTest): void {
  const [topic, now] = [`events-${randomUUID()}`, Date.now()];
  const get = async ({ event }: StoredEvent) =>
    (await subject.store.get({ ...event, time: undefined }, ALL_EVENTS))?.event;
  const storedAt = async ({ event }: StoredEvent) =>
    (await subject.store.findByName({ ...event, time: undefined }, 1, ALL_EVENTS))[0]!.storedAt;
  let original: readonly StoredEvent[];
  /** The events of Ann are erased. Each shares its time with one of Bob's, but for the last, which has none. */
  let expected: readonly StoredEvent[];
  let firstStoredAt: bigint;

  beforeAll(async () => {
    await subject.clear();
    original = await commit(
      subject,
      ["ann", "bob", "ann", "bob", "ann"].map((name, offset) => ({
        topic,
        offset: BigInt(offset),
        time: offset === 4 ? undefined : new Date(now - (offset >> 1)).toISOString(),
        subject: name,
        datacontenttype: "application/json",
        extensions: new Map([
          ["n", name],
          ["severitytext", name === "ann" ? "ERROR" : "INFO"],
          ["tags", name],
          ["tenant", "acme"],
        ]),
        data: Buffer.from(JSON.stringify({ name })),
      })),
    );
    await subject.optimize();
    firstStoredAt = await storedAt(original[0]!);
    const isAnn = ({ event }: StoredEvent): boolean => event.subject === "ann";
    await erase(subject, original.filter(isAnn), ERASE_TIME);
    expected = original.map((each) => (isAnn(each) ? toErased(each, ERASE_TIME) : each));
  });

  test("every read returns the erased form, and other events are unchanged", async () => {
    const { db, store } = subject;
    expect(expected[0]!.event).toMatchObject({ data: undefined, extensions: new Map([["tenant", "acme"]]) });
    expect(await transaction(db, (tx) => store.fetch(tx, original.map(keyOf)))).toEqual(expected);
    expect(await get(original[0]!)).toEqual(expected[0]);
    expect(await storedAt(original[0]!)).toBe(firstStoredAt);

    const query = {
      visibility: ALL_EVENTS,
      filter: undefined,
      now,
      order: "time",
      after: undefined,
    } as const;
    const inOrder = createOracle(expected)(undefined);
    expect((await Array.fromAsync(store.export(query))).flatMap(({ events }) => events)).toEqual(inOrder);
    const { events: listed } = await store.page({ ...query, size: 9 });
    expect(listed.map(({ eraseTime }) => eraseTime)).toEqual(inOrder.map(({ eraseTime }) => eraseTime));

    const range = {
      visibility: ALL_EVENTS,
      from: new Map([[0, 0n]]),
      to: new Map([[0, 5n]]),
      bytes: 1_000_000,
    };
    expect((await store.readLog(topic, range)).events.map(({ stored }) => stored)).toEqual(expected);
    expect(
      await store.countStored({ topic, partition: 0, from: 0n, to: 5n, logSince: "-infinity" }),
    ).toMatchObject({ count: 5n });
  });

  test.each([
    "ann",
    'data.name = "ann"',
    'subject = "ann"',
    "ext.n:*",
    "severity >= ERROR",
    "NOT bob",
    'ext.tenant = "acme"',
  ])("the filter %s sees only what remains", async (text) => {
    const query = {
      visibility: ALL_EVENTS,
      filter: filterOf(text),
      now,
      order: "time",
      after: undefined,
      size: 9,
    } as const;
    const { events } = await subject.store.page(query);
    expect(offsetsOf(events)).toEqual(offsetsOf(createOracle(expected)(query.filter)));
  });

  test("facets count only what remains", async () => {
    const query = {
      visibility: ALL_EVENTS,
      filter: filterOf('ext.tenant = "acme"'),
      now,
      order: "time",
      values: 20,
    } as const;
    const { value } = await subject.store.facets({ ...query, fields: FACET_FIELDS });
    expect(value.map(({ values }) => values)).toEqual(FACET_FIELDS.map((each) => facetOf(expected, each)));
  });

  test("erasing again, or erasing an event that is not stored, changes nothing", async () => {
    const absent = sketchEvent({ offset: 9n });
    await erase(subject, [original[0]!, absent], ERASE_TIME + 1);
    expect(await get(original[0]!)).toEqual(expected[0]);
    expect(await get(absent)).toBeUndefined();
  });

  test("writing an erased event again does not bring its content back", async () => {
    const again = original[0]!;
    expect((await write(subject, [again])).written).toEqual([]);
    expect(await get(again)).toEqual(expected[0]);
  });

  test("an event that is written in its erased form keeps the mark", async () => {
    const erased = toErased(sketchEvent({ offset: 10n }), ERASE_TIME);
    await write(subject, [erased]);
    expect(await get(erased)).toEqual(erased);
  });
}

const ACME = { tenant: "acme", publicTypes: new Set(["paid"]) };
const viewer = (text: string): Visibility => ({ within: ACME, only: filterOf(text)! });

/** Tests that erasing an event never shows it to a reader who could not see it. */
export function testErasedVisibility(subject: StoreUnderTest): void {
  const [topic, now] = [`events-${randomUUID()}`, Date.now()];
  const hiding = [
    "NOT ext.user:*",
    'subject != "a*"',
    "NOT tags:ann",
    "NOT severity >= ERROR",
    "NOT dataschema:*",
    "NOT datacontenttype:*",
    "NOT (type = paid AND ext.user = ann)",
    "NOT (id = other OR subject = ann)",
    "ext.user = bob OR NOT ext.user:*",
    "NOT (ext.user:* AND NOT subject = bob)",
  ];
  const readers: readonly (readonly [string, Visibility])[] = [
    ["a viewer of the tenant", viewer("ext.user != ann")],
    ["a viewer without a tenant", { within: ALL_EVENTS, only: filterOf("NOT severity >= ERROR")! }],
    ["another tenant", { tenant: "other", publicTypes: new Set(["paid", "sent"]) }],
    ["a narrow scope", limitedToTypes(["sent"])],
  ];
  const before = new Map<Visibility | string, unknown>();
  let events: readonly StoredEvent[];

  const everything = { filter: undefined, now, order: "time", after: undefined } as const;
  const idsFor = async (visibility: Visibility): Promise<string[]> =>
    (await subject.store.page({ ...everything, visibility, size: 9 })).events.map(({ event }) => event.id);

  async function readAll(visibility: Visibility) {
    const { store } = subject;
    const query = { ...everything, visibility };
    const newest = { ...query, count: 9, to: new Map([[0, 4n]]), lookBack: 9n };
    return {
      got: await Promise.all(events.map(({ event }) => store.get({ ...event, time: undefined }, visibility))),
      ids: await idsFor(visibility),
      exported: (await Array.fromAsync(store.export(query))).flatMap((batch) => batch.events),
      count: await store.count({ ...query, limit: 9 }),
      histogram: await store.histogram(query),
      facets: await store.facets({ ...query, fields: FACET_FIELDS, values: 20 }),
      newest: await store.offsetsOfNewest(topic, newest),
    };
  }

  beforeAll(async () => {
    await subject.clear();
    const extensions = (others = {}) => new Map(Object.entries({ tenant: "acme", ...others }));
    const bare = { topic, type: "paid", subject: undefined, datacontenttype: undefined, data: undefined };
    const sketches = [
      {
        id: "ann",
        subject: "ann",
        dataschema: "urn:ann",
        datacontenttype: "text/plain",
        extensions: extensions({ user: "ann", tags: "ann", severitytext: "ERROR" }),
      },
      { id: "bob", subject: "bob", extensions: extensions({ user: "bob" }) },
      // It has no more than an erased event has, and must stay visible.
      { id: "bare", extensions: extensions() },
      { id: "other", type: "sent", extensions: extensions({ tenant: "other" }) },
    ];
    events = await commit(
      subject,
      sketches.map((each, at) => ({ ...bare, ...each, offset: BigInt(at) })),
    );
    await subject.optimize();
    for (const [, visibility] of readers) before.set(visibility, await readAll(visibility));
    for (const text of hiding) before.set(text, await idsFor(viewer(text)));
    await erase(subject, [events[0]!], ERASE_TIME);
  });

  test.each(readers)(
    "no read changes for a reader who could not see the event: %s",
    async (_, visibility) => {
      expect(await readAll(visibility)).toEqual(before.get(visibility));
    },
  );

  test.each(hiding)("a viewer with the filter %s finds the same events as before", async (text) => {
    expect(await idsFor(viewer(text))).toEqual(before.get(text));
  });

  test("a negation still shows an event that never had the attribute", async () => {
    expect(await idsFor(viewer("NOT ext.user:*"))).toEqual(["bare"]);
  });

  test.each(["type != sent", "ext.tenant != other", "id = ann OR ext.user != ann"])(
    "a viewer still sees the event if what remains is enough: %s",
    async (text) => expect(await idsFor(viewer(text))).toContain("ann"),
  );
}
