import { randomUUID } from "node:crypto";
import { expect, it } from "vitest";

import { OUTCOME_STATES } from "#core/deliveries/delivery.ts";
import { transaction } from "#postgres/db/tx.ts";
import { applyRetention, cancelPrivate } from "#postgres/deliveries/cleanup.ts";
import { readDue } from "#postgres/deliveries/due.ts";
import { FRONT } from "#postgres/deliveries/position.ts";
import { changeRecipients } from "#postgres/subscriptions/recipients.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { findUnsuccessful } from "#postgres/journey/unsuccessful.ts";
import { purgeFinished } from "#postgres/retention/deliveries.ts";
import { findKeptEvent, keepEvents } from "#postgres/retention/kept-events.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { persistBatch } from "../../support/persist.ts";
import { sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const NEVER = new AbortController().signal;

const query = async (text: string, ...values: unknown[]) => (await suite.db.pool.query(text, values)).rows;

const SUBSCRIBE = `
with made as (
  insert into delivery.subscription (id, description, filter, ordered, retry, destination)
  select id, '', $2, false, '{}', '{"kind": "webhook"}' from unnest($1::text[]) as id returning key
)
insert into delivery.queue (subscription) select key from made returning subscription as key`;

const subscribe = (id: string, filter = "") =>
  transaction(suite.db, async (tx) => {
    await changeRecipients(tx, id.includes("/") ? id.split("/")[0]! : null);
    return (await tx.query<{ key: number }>({ text: SUBSCRIBE, values: [[id], filter] })).rows[0]!.key;
  });

const setPublic = (type: string, isPublic: boolean) =>
  query(
    "insert into admin.event_type values ($1, '', '', '', $2, false) on conflict (type) do update set public = $2",
    type,
    isPublic,
  );

const deliveriesOf = async (key: number) =>
  (
    await query(
      "select concat_ws(' ', event_id, failure_reason) as text from delivery.delivery where subscription = $1 order by id",
      key,
    )
  ).map(({ text }) => text);

type Sketch = readonly [id: string, tenant: string | undefined, type: string];

const store = (...sketches: Sketch[]) => storeAs(`/${randomUUID()}`, Date.now(), ...sketches);

/** Stores events in a partition of their own. */
async function storeAs(source: string, timeMs: number, ...sketches: Sketch[]) {
  const topic = randomUUID();
  const claim = await takeOver(suite.db, { group: "persist", topic, partition: 0, owner: "a" });
  const time = new Date(timeMs).toISOString();
  const events = sketches.map(([id, tenant, type], at) => {
    const extensions = new Map(tenant === undefined ? [] : [["tenant", tenant]]);
    return sketchEvent({ topic, source, id, type, extensions, offset: BigInt(at), time });
  });
  await persistBatch(suite.db, claim, {
    events,
    deadLetters: [],
    skips: [],
    nextOffset: BigInt(events.length),
  });
}

const waitingSessions = async () =>
  (await query("select from pg_stat_activity where datname = current_database() and wait_event = 'advisory'"))
    .length;

it("records each unsuccessful outcome for its owner, for as long as the event and the subscription", async () => {
  const [source, timeMs] = ["/unsuccessful", Date.now()];
  const time = BigInt(timeMs) * 1_000n;
  const outcomes = Object.keys(OUTCOME_STATES);
  await setPublic("ended", true);
  const operator = await subscribe("own", `source = "${source}"`);
  await subscribe("unlucky/hook");
  await storeAs(source, timeMs, ...[...outcomes, "fine"].map((id): Sketch => [id, "unlucky", "ended"]));
  await query(
    `update delivery.delivery set finished_at = now(), due_at = null, state = coalesce($1::jsonb ->> event_id, 'DELIVERED'),
      failure_reason = case when event_id not in ('fine', 'COALESCED') then event_id end`,
    OUTCOME_STATES,
  );
  const retain = () =>
    applyRetention(suite.db, createEventStore(suite.db), { expiryMs: 0, deliveredMs: 0, failedMs: 0 }, NEVER);
  const seen = async (id: string, tenant?: string) =>
    (await findUnsuccessful(suite.db, { source, id, time }, { restriction: { tenant } }, NEVER)).map(
      ({ subscriptionId, outcome }) => `${subscriptionId} ${outcome}`,
    );
  await retain();
  for (const id of outcomes) expect(await seen(id)).toEqual([`own ${id}`, `unlucky/hook ${id}`]);
  expect(await seen("fine")).toEqual([]);
  expect(await seen("EXPIRED", "unlucky")).toEqual(["unlucky/hook EXPIRED"]);
  expect(await seen("EXPIRED", "another")).toEqual([]);

  await query("update delivery.subscription set deleted_at = now() where key = $1", operator);
  await retain();
  await purgeFinished(suite.db, { before: time }, NEVER);
  expect(await query("select from delivery.unsuccessful")).toHaveLength(outcomes.length);
  await purgeFinished(suite.db, { before: time + 1n }, NEVER);
  expect(await query("select from delivery.unsuccessful")).toEqual([]);
});

it("a tenant's subscription matches only its own events of public types, and the operator's all", async () => {
  await Promise.all([setPublic("open", true), setPublic("also", true), setPublic("closed", false)]);
  const keys = [
    await subscribe("acme/all"),
    await subscribe("acme/some", "type = also"),
    await subscribe("Acme/all"),
    await subscribe("all", "type = open OR type = closed"),
  ];
  await store(
    ["theirs", "acme", "open"],
    ["second", "acme", "also"],
    ["private", "acme", "closed"],
    ["undescribed", "acme", "unknown"],
    ["other", "Acme", "open"],
    ["invalid", "acme ", "open"],
    ["nobody's", undefined, "open"],
  );
  expect(await Promise.all(keys.map(deliveriesOf))).toEqual([
    ["theirs", "second"],
    ["second"],
    ["other"],
    ["theirs", "private", "other", "invalid", "nobody's"],
  ]);
});

it("a tenant's change holds up the storing of its own events, which then see it, and not of others", async () => {
  await setPublic("locked", true);
  const neighbour = await subscribe("neighbour/all");
  const { key, storing } = await transaction(suite.db, async (tx) => {
    await changeRecipients(tx, "editor");
    const { rows } = await tx.query<{ key: number }>({ text: SUBSCRIBE, values: [["editor/all"], ""] });
    await store(["a", "neighbour", "locked"]);
    const waiting = store(["b", "editor", "locked"]);
    await expect.poll(waitingSessions, { interval: 5 }).toBe(1);
    return { key: rows[0]!.key, storing: waiting };
  });
  await storing;
  expect([await deliveriesOf(neighbour), await deliveriesOf(key)]).toEqual([["a"], ["b"]]);
});

it("making a type private stops tenants' deliveries of it at once, and cancels them", async () => {
  await Promise.all([setPublic("stays", true), setPublic("withdrawn", true)]);
  const [key, operators] = [await subscribe("globex/all"), await subscribe("ours", "type = withdrawn")];
  await store(["a", "globex", "withdrawn"], ["b", "globex", "stays"]);
  await setPublic("withdrawn", false);

  const [due] = await readDue(suite.db.pool, createEventStore(suite.db), [
    { key, limit: 10, from: FRONT, skip: [] },
  ]);
  expect(due).toMatchObject({
    ready: [{ eventId: "b" }],
    undeliverable: [{ delivery: { eventId: "a" }, transition: { state: "CANCELLED" } }],
  });
  await cancelPrivate(suite.db, NEVER);
  expect([await deliveriesOf(key), await deliveriesOf(operators)]).toEqual([
    ["a TYPE_NOT_PUBLIC", "b"],
    ["a"],
  ]);
});

it("an event that takes the identity of an expired one is not sent to a tenant that may not see it", async () => {
  await setPublic("reused", true);
  const [key, now] = [await subscribe("initech/all"), Date.now()];
  await storeAs("/reused", now, ...["a", "b", "c"].map((id) => [id, "initech", "reused"] as const));
  await query("delete from events.event where source = '/reused'");
  await storeAs(
    "/reused",
    now,
    ["a", "hooli", "reused"],
    ["b", "initech", "secret"],
    ["c", "initech", "reused"],
  );

  const [due] = await readDue(suite.db.pool, createEventStore(suite.db), [
    { key, limit: 10, from: FRONT, skip: [] },
  ]);
  expect(due).toMatchObject({
    ready: [{ eventId: "c" }],
    undeliverable: ["a", "b"].map((eventId) => ({
      delivery: { eventId },
      transition: { failureReason: "EVENT_REMOVED" },
    })),
  });
});

it("a tenant finds its kept event by name, although another tenant has an older one", async () => {
  const [source, now] = ["/kept", Date.now()];
  await storeAs(source, now - 1, ["a", "older", "kept"]);
  await storeAs(source, now, ["a", "newer", "kept"]);
  const keys = [now - 1, now].map((ms) => ({ source, eventId: "a", occurredAt: BigInt(ms) * 1_000n }));
  await transaction(suite.db, (tx) => keepEvents(tx, createEventStore(suite.db), keys));

  const find = async (tenant: string) => {
    const kept = await findKeptEvent(
      suite.db,
      { source, id: "a" },
      { tenant, publicTypes: new Set(["kept"]) },
      NEVER,
    );
    return kept?.event.extensions.get("tenant");
  };
  expect([await find("older"), await find("newer"), await find("other")]).toEqual([
    "older",
    "newer",
    undefined,
  ]);
});

it("delivery retention reaches every subscription, 5,000 at a time", async () => {
  await setPublic("late", true);
  await query(
    SUBSCRIBE,
    Array.from({ length: 5_000 }, (_, at) => `idle-${at}/all`),
    "",
  );
  const key = await subscribe("last/all");
  await store(["a", "last", "late"]);
  const retention = { expiryMs: 0, deliveredMs: 86_400_000, failedMs: 86_400_000 };

  const after = await applyRetention(suite.db, createEventStore(suite.db), retention, NEVER);
  expect(await deliveriesOf(key)).toEqual(["a"]);
  expect(await applyRetention(suite.db, createEventStore(suite.db), retention, NEVER, after)).toBe(0);
  expect(await deliveriesOf(key)).toEqual(["a EXPIRED"]);
});
