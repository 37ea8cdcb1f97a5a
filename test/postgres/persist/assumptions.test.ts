import { randomUUID } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";

import { eventItem, MAX_STALE_MS } from "#core/erasures/erasure.ts";
import { type StoredEvent } from "#core/event.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { CommitUnknownError, transaction } from "#postgres/db/tx.ts";
import { cancelErasure, startErasure } from "#postgres/erasures/erasures.ts";
import { createBatchWriter } from "#postgres/persist/batch-writer.ts";
import { createSubscription } from "#postgres/subscriptions/store.ts";

import { createProxy, openDatabase, sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const ERASURE = { reason: "", outboxes: [], startedBy: "alice", startedAt: 0n, endOffsets: { 0: "99" } };
const NEW_VERSION = "update delivery.subscription_list set version = gen_random_uuid()";

/** A subscription, and a writer that has stored the event "first" for it. The clock moves only with `skip`. */
async function setUp(url = suite.url) {
  const topic = randomUUID();
  const claim = await takeOver(suite.db, { group: "persist", topic, partition: 0, owner: "a" });
  let now = performance.now();
  const clock = vi.spyOn(performance, "now").mockImplementation(() => now);
  onTestFinished(() => clock.mockRestore());
  const db = openDatabase(url, { poolSize: 1 });
  onTestFinished(async () => db[Symbol.asyncDispose]());
  let cost = { roundTrips: 0, errors: 0 };
  db.pool.on("connect", ({ connection }) =>
    connection.on("readyForQuery", () => (cost.roundTrips += 1)).on("errorMessage", () => (cost.errors += 1)),
  );
  // Notifications are sent later, and must not count for the next batch.
  const writer = createBatchWriter({ ...db, notifierOf: suite.db.notifierOf }, createEventStore(db));
  const time = new Date().toISOString();
  let offset = 0n;

  function event(id: string, tenant?: string): StoredEvent {
    const sketch = sketchEvent({ topic, source: `/${topic}`, id, offset: offset++, time });
    const extensions = new Map(tenant === undefined ? [] : [["tenant", tenant]]);
    return { ...sketch, event: { ...sketch.event, type: topic, extensions } };
  }
  async function store(stored: StoredEvent) {
    cost = { roundTrips: 0, errors: 0 };
    const batch = { events: [stored], deadLetters: [], skips: [], nextOffset: stored.position.offset + 1n };
    return { ...(await writer.commit(claim, batch)), ...cost };
  }
  async function subscribe(id: string): Promise<void> {
    const values = {
      description: "",
      filter: `source = "/${topic}"`,
      ordered: false,
      retry: { delaysMs: [0], statuses: [] },
      destination: { kind: "pull", leaseMs: 1_000, coalesce: false },
      secrets: null,
    } as const;
    await createSubscription(suite.db, { id, restriction: { tenant: undefined } }, values, Infinity);
  }
  async function queued(id: string = topic): Promise<readonly string[]> {
    const { rows } = await suite.db.pool.query<{ event_id: string }>(
      `select event_id from delivery.delivery
      where subscription = (select key from delivery.subscription where id = $1) order by position`,
      [id],
    );
    return rows.map((row) => row.event_id);
  }

  await subscribe(topic);
  await store(event("first"));
  return { topic, claim, event, store, subscribe, queued, skip: (ms: number) => void (now += ms) };
}

/** Runs `statement` under the lock of a change to the subscriptions, and commits it once `store` waits for that lock. */
async function commitDuring(store: () => Promise<unknown>, statement: string): Promise<void> {
  const { storing } = await transaction(suite.db, async (tx) => {
    await tx.query({ text: `select pg_advisory_xact_lock(hashtext('weir.subscriptions')); ${statement}` });
    const started = store();
    const text = "select from pg_locks where not granted and pg_backend_pid() = any(pg_blocking_pids(pid))";
    await vi.waitUntil(async () => (await tx.query({ text })).rowCount, { interval: 5, timeout: 30_000 });
    return { storing: started };
  });
  await storing;
}

test("an erasure that has ended costs no round trip, even after a pause, and what it erased does not come back", async () => {
  const { topic, event, store, queued, skip } = await setUp();
  const [other, erased] = [event("other"), event("erased")];
  const item = { ...eventItem(erased), erasedAt: 0n, erasedBy: "alice" };
  await cancelErasure(suite.db, (await startErasure(suite.db, ERASURE, [item])).id);
  skip(2 * MAX_STALE_MS);
  expect(await store(other)).toMatchObject({ written: 1, roundTrips: 1 });
  await store(erased);
  expect(await queued()).toEqual(["first", "other"]);
  const text = "select id from events.event where topic = $1 and erased_at is not null";
  expect((await suite.db.pool.query(text, [topic])).rows).toEqual([{ id: "erased" }]);
});

test("an erasure that begins while storing waits for a lock is obeyed, and causes no further error", async () => {
  const { event, store, queued } = await setUp();
  const { id } = await startErasure(suite.db, { ...ERASURE, filter: "id = secret", phase: "ENDING" }, []);
  onTestFinished(() => cancelErasure(suite.db, id));
  await commitDuring(
    () => store(event("secret")),
    `update admin.erasure set phase = 'EVENTS' where id = ${id}`,
  );
  expect(await store(event("during"))).toMatchObject({ errors: 0 });
  expect(await queued()).toEqual(["first", "during"]);

  await cancelErasure(suite.db, id);
  await store(event("after"));
  expect(await store(event("later"))).toMatchObject({ roundTrips: 1 });
});

test("a filter that another process changes while storing waits applies to the event", async () => {
  const { topic, event, store, queued } = await setUp();
  const change = `${NEW_VERSION}; update delivery.subscription set filter = 'id = wanted' where id = '${topic}'`;
  await commitDuring(() => store(event("unwanted")), change);
  expect(await store(event("wanted"))).toMatchObject({ roundTrips: 1 });
  expect(await queued()).toEqual(["first", "wanted"]);
});

test("a tenant's event takes one round trip until its type is public, and then reaches the tenant", async () => {
  const { topic, event, store, subscribe, queued } = await setUp();
  await subscribe("acme/own");
  await store(event("unknown type", "acme"));
  expect(await store(event("private", "acme"))).toMatchObject({ roundTrips: 1 });
  await suite.db.pool.query(
    "insert into admin.event_type (type, description, schema, example, public, deprecated) values ($1, '', '', '', true, false)",
    [topic],
  );
  await store(event("public", "acme"));
  expect(await store(event("next", "acme"))).toMatchObject({ errors: 0 });
  expect(await store(event("nobody's"))).toMatchObject({ roundTrips: 1 });
  expect(await queued("acme/own")).toEqual(["public", "next"]);
});

test("a worker that has lost its partition commits nothing", async () => {
  const { claim, event, store, queued } = await setUp();
  await takeOver(suite.db, { ...claim, owner: "b" });
  expect(await store(event("late"))).toMatchObject({ outcome: "fenced" });
  expect(await queued()).toEqual(["first"]);
});

test("a batch whose commit got no response can be repeated, and has one delivery", async () => {
  await using proxy = await createProxy(suite.url);
  const { event, store, queued } = await setUp(proxy.url);
  const repeated = event("repeated");
  proxy.breakAt("commit", "after");
  await expect(store(repeated)).rejects.toThrow(CommitUnknownError);
  expect(await store(repeated)).toMatchObject({ outcome: "stored", duplicates: 0, conflicts: 0 });
  expect(await queued()).toEqual(["first", "repeated"]);
});

test("changes to subscriptions cause no error in their own process, and only a few in others", async () => {
  const { event, store, subscribe, skip } = await setUp();
  await subscribe(randomUUID());
  expect(await store(event("own"))).toMatchObject({ errors: 0 });
  let errors = 0;
  for (let change = 0; change < 8; change++) {
    await suite.db.pool.query(NEW_VERSION);
    errors += (await store(event(`after ${change}`))).errors;
  }
  expect(errors).toBe(3);
  skip(6 * 60_000);
  expect(await store(event("later"))).toMatchObject({ roundTrips: 1 });
});
