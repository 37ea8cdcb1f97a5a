import { beforeAll, beforeEach, expect, it } from "vitest";

import { EVENT_ERASED, EXPIRED } from "#core/deliveries/delivery.ts";
import { type CloudEvent, type StoredEvent } from "#core/event.ts";
import { WEIR_PRINCIPAL, WEIR_SOURCE } from "#core/own-events.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { MAX_READ_BYTES } from "#postgres/deliveries/due.ts";
import { claimNotices } from "#postgres/deliveries/publishing.ts";
import { extend, fail } from "#postgres/deliveries/pull/leases.ts";
import { finish } from "#postgres/deliveries/transitions.ts";
import { updateSubscription } from "#postgres/subscriptions/store.ts";

import { prepareFailureEvents } from "../../../workers/notices/failure-events.ts";
import { createPublisher } from "../../../workers/notices/publisher.ts";
import { createTestDatabase } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE } from "../../support/deliveries/queue.ts";

let db: Database;
let queue: Awaited<ReturnType<typeof createQueue>>;

beforeAll(async () => {
  const resources = new AsyncDisposableStack();
  db = resources.use(openDatabase(resources.use(await createTestDatabase()).url));
  return () => resources.disposeAsync();
});

beforeEach(async () => {
  await db.pool.query("delete from delivery.notice");
  queue = await createQueue(db, { maxAttempts: 1, maxAgeMs: MINUTE });
  await queue.locked((locked) => updateSubscription(locked, { failureEvents: true }));
});

/** The events that a publisher would send next. Their notices stay, as they do if the publisher crashes. */
async function nextEvents(): Promise<CloudEvent[]> {
  const batch = await claimNotices(db, "failure", { owner: "a", leaseMs: MINUTE });
  const prepared = await prepareFailureEvents(db, createEventStore(db), batch!.notices);
  return prepared.flatMap(({ body }) => (body as CloudEvent | undefined) ?? []);
}

async function nextFailures(): Promise<string[]> {
  return (await nextEvents()).map(({ data }) => {
    const { event, reason, attempts } = JSON.parse(String(Buffer.from(data!.bytes)));
    return `${event.id} ${reason} ${attempts}`;
  });
}

async function lease(id: string, ageMs = 0): ReturnType<typeof queue.pull> {
  await queue.store({ [id]: ageMs });
  return queue.pull();
}

it("every kind of permanent failure has an event", async () => {
  await queue.end(await lease("nacked"), "RETRYABLE");
  const rejected = await lease("rejected");
  await queue.locked((locked) => fail(locked, createEventStore(db), rejected, { outcome: "REJECTED" }));
  await lease("old", 2 * MINUTE);
  const crashed = await lease("crashed");
  await queue.locked((locked) => extend(locked, crashed, 0));
  await queue.pull();
  await queue.store({ removed: 0 });
  await db.pool.query("delete from events.event where id = 'removed'");
  await queue.pull();
  expect(await nextFailures()).toEqual([
    "nacked RETRIES_EXHAUSTED 1",
    "rejected REJECTED 1",
    "old EXPIRED 0",
    "crashed RETRIES_EXHAUSTED 1",
    "removed EVENT_REMOVED 0",
  ]);
});

it("a success, an erasure, a cancellation and a subscription without the setting have no event", async () => {
  await queue.end(await lease("delivered"), "SUCCEEDED");
  const erased = await lease("erased");
  await queue.locked((locked) => finish(locked, erased, EVENT_ERASED));
  const cancelled = await lease("cancelled");
  await (await queue.cancel()).run();
  await queue.end(cancelled, "RETRYABLE");
  queue = await createQueue(db, { maxAttempts: 1 });
  await queue.end(await lease("off"), "RETRYABLE");
  expect(await queue.states()).toEqual(["off RETRIES_EXHAUSTED"]);
  expect(await nextFailures()).toEqual([]);
});

it("recording or publishing a failure twice gives one event, but failing again gives a second event", async () => {
  const leased = await lease("a");
  await queue.locked((locked) => finish(locked, leased, EXPIRED));
  const [first] = await nextEvents();
  await queue.locked((locked) => finish(locked, leased, EXPIRED));
  expect(await nextEvents()).toEqual([first]);

  await queue.retryAll();
  await queue.end(await queue.pull(), "RETRYABLE");
  expect(await nextFailures()).toEqual(["a EXPIRED 0", "a RETRIES_EXHAUSTED 1"]);
  expect((await nextEvents())[1]!.id).not.toBe(first!.id);
});

it("Weir's own event has no failure event, but a user's event with the same source has", async () => {
  await queue.locked((locked) => updateSubscription(locked, { filter: `source = "${WEIR_SOURCE}"` }));
  function sentBy(id: string, principal: string): StoredEvent {
    const stored = queue.event(id);
    return { ...stored, principal, event: { ...stored.event, source: WEIR_SOURCE } };
  }
  await queue.persist(sentBy("own", WEIR_PRINCIPAL), sentBy("imitated", "alice"));
  await queue.end(await queue.pull(), "RETRYABLE");
  expect(await nextFailures()).toEqual(["imitated RETRIES_EXHAUSTED 1"]);
});

it("large events end a batch early, and the other notices stay for the next batch", async () => {
  for (const id of ["a", "b", "c"]) {
    const leased = await lease(id);
    await db.pool.query("update delivery.delivery set data_size = $1", [MAX_READ_BYTES / 2]);
    await queue.end(leased, "RETRYABLE");
  }
  const publish = createPublisher(db, "failure", "a", {
    connect: () => Promise.resolve(undefined),
    prepare: (notices) => prepareFailureEvents(db, createEventStore(db), notices),
    recordsOf: () => [],
  });
  expect(await publish(new AbortController().signal)).toBe(true);
  expect(await nextFailures()).toEqual(["c RETRIES_EXHAUSTED 1"]);
});
