import { randomUUID } from "node:crypto";
import { beforeAll, expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { examine } from "#core/filter/examine.ts";
import { createMatcher, prepareFilter } from "#core/subscriptions/matcher.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { transaction } from "#postgres/db/tx.ts";

import { commit, keyOf, type StoreUnderTest } from "../support/event-store/fixture.ts";
import { FILTERS, PAYLOADS } from "../support/event-store/payload-cases.ts";

/** Tests that a store reads payloads of every kind as subscriptions do. */
export function testPayloads(subject: StoreUnderTest): void {
  let events: readonly StoredEvent[];
  beforeAll(async () => {
    await subject.clear();
    const time = new Date().toISOString();
    const topic = `events-${randomUUID()}`;
    const sketches = Object.entries(PAYLOADS).map(([id, [datacontenttype, data]], offset) => ({
      id,
      time,
      topic,
      offset: BigInt(offset),
      datacontenttype,
      data,
    }));
    events = await commit(subject, sketches);
    await subject.optimize();
  });

  test.each(FILTERS)("a search and a subscription agree on %s", async (text, ids) => {
    const filter = filterOf(text);
    const query = {
      visibility: ALL_EVENTS,
      filter,
      now: Date.now(),
      order: "time",
      after: undefined,
    } as const;
    const found = await subject.store.page({ ...query, size: 50 });
    expect(found.events.map(({ event }) => event.id)).toEqual(ids);
    expect((await subject.store.count({ ...query, limit: 50 })).value).toBe(ids.length);
    const match = createMatcher([[prepareFilter(filter), "subscription"]]);
    expect(events.flatMap((each) => (match(examine(each)).length > 0 ? each.event.id : []))).toEqual(ids);
  });

  test("the bytes are returned as they were sent", async () => {
    expect(await transaction(subject.db, (tx) => subject.store.fetch(tx, events.map(keyOf)))).toEqual(events);
  });
}
