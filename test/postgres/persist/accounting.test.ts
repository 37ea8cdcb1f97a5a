import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import { insertDeadLetters, type DeadLetteredRecord } from "#postgres/dead-letters/insert.ts";
import { type Claim, takeOver } from "#postgres/consumers/claims.ts";
import { skipRange } from "#postgres/persist/commit.ts";
import { accountFor } from "#postgres/accounting/log-audit.ts";
import { createSource, listSources } from "#postgres/sources/sources.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";
import { persistBatch } from "../../support/persist.ts";

const suite = useDatabase();

const claimFresh = (): Promise<Claim> =>
  takeOver(suite.db, { group: "weir.persist.v1", topic: `events-${randomUUID()}`, partition: 3, owner: "a" });
const letterOf = (
  { topic, partition }: Claim,
  offset: bigint,
  change: Partial<DeadLetteredRecord> = {},
): DeadLetteredRecord => ({
  position: { topic, partition, offset },
  reason: "MALFORMED",
  detail: "not JSON",
  time: 1_796_000_000_123,
  recordTime: 1_795_000_000_000,
  attempt: 0,
  value: new TextEncoder().encode("x".repeat(600)),
  attributes: undefined,
  principal: undefined,
  letter: { topic: "letters", partition: 1, offset: 7n },
  ...change,
});
const rowsOf = async (table: string, topic: string): Promise<unknown[]> => {
  const { rows } = await suite.db.pool.query<{ row: unknown }>(
    `select to_jsonb(t) as row from ${table} as t where topic = $1
     order by to_jsonb(t)->'offset', to_jsonb(t)->'from_offset'`,
    [topic],
  );
  return rows.map(({ row }) => row);
};

test("a batch of only dead letters advances the checkpoint and indexes them", async () => {
  const claim = await claimFresh();
  const time = BigInt(Date.parse("2026-11-30T10:00:00Z")) * 1_000n;
  const attributes = { source: "/test", id: "1", type: "com.example.test", subject: "s", time };
  const deadLetters = [
    letterOf(claim, 0n, { value: null, attempt: 2, principal: "alice" }),
    letterOf(claim, 1n, { reason: "UNPERSISTABLE", attributes }),
  ];
  const batch = { events: [], deadLetters, skips: [], nextOffset: 2n };
  expect(await persistBatch(suite.db, claim, batch)).toMatchObject({ outcome: "stored", written: 0 });
  const common = {
    group_id: claim.group,
    topic: claim.topic,
    partition: 3,
    time: "2026-11-30T00:53:20.123+00:00",
    letter_topic: "letters",
    letter_partition: 1,
    letter_offset: 7,
    replays: 0,
    replayed_at: null,
  };
  const none = { source: null, id: null, type: null, subject: null, event_time: null };
  expect(await rowsOf("consumer.dead_letter", claim.topic)).toMatchObject([
    { ...common, ...none, offset: 0, attempt: 2, value_size: null, preview: null, principal: "alice" },
    {
      ...common,
      offset: 1,
      reason: "UNPERSISTABLE",
      value_size: 600,
      preview: `\\x${"78".repeat(512)}`,
      source: "/test",
      id: "1",
      type: "com.example.test",
      subject: "s",
      event_time: "2026-11-30T10:00:00+00:00",
      principal: null,
    },
  ]);
  expect(await takeOver(suite.db, { ...claim, owner: "b" })).toMatchObject({ nextOffset: 2n, highWater: 2n });
});

test("a record dead-lettered twice keeps its first row, which points to the later copy", async () => {
  const claim = await claimFresh();
  const again = { letter: { topic: "letters", partition: 1, offset: 8n }, time: 1_796_000_009_000 };
  for (const change of [{}, again]) {
    const batch = { events: [], deadLetters: [letterOf(claim, 0n, change)], skips: [], nextOffset: 1n };
    expect(await persistBatch(suite.db, claim, batch)).toMatchObject({ outcome: "stored" });
  }
  expect(await rowsOf("consumer.dead_letter", claim.topic)).toMatchObject([
    { letter_offset: 8, time: "2026-11-30T00:53:20.123+00:00" },
  ]);
});

test("a dead letter can be indexed whatever its record contains", async () => {
  const claim = await claimFresh();
  const long = "x".repeat(100_000);
  const attributes = { source: "\0", id: long, type: "\ud800", subject: "a\0b", time: 0n };
  const deadLetters = [
    letterOf(claim, 0n, {
      detail: "\0\ud800",
      principal: "\0",
      attributes,
      recordTime: Number.MAX_SAFE_INTEGER,
    }),
    letterOf(claim, 1n, { recordTime: -Number.MAX_SAFE_INTEGER, value: new Uint8Array(), attempt: 999_999 }),
  ];
  const batch = { events: [], deadLetters, skips: [], nextOffset: 3n };
  expect(await persistBatch(suite.db, claim, batch)).toMatchObject({ outcome: "stored" });
  expect(await rowsOf("consumer.dead_letter", claim.topic)).toMatchObject([
    {
      detail: "\uFFFD\uFFFD",
      principal: "\uFFFD",
      source: "\uFFFD",
      id: `${long.slice(0, 512)}…`,
      type: "\uFFFD",
      subject: "a\uFFFDb",
      record_time: "9999-12-31T23:59:59.999+00:00",
    },
    { record_time: "0001-01-01T00:00:00+00:00", value_size: 0, attempt: 999_999 },
  ]);
});

test("a duplicate gets one row that says whether it differs, however often it is read", async () => {
  const claim = await claimFresh();
  const at = (offset: bigint, data: string) =>
    sketchEvent({
      topic: claim.topic,
      partition: 3,
      offset,
      id: claim.topic,
      time: "2026-11-30T10:00:00Z",
      data: new TextEncoder().encode(data),
    });
  const events = [at(0n, "one"), at(1n, "one"), at(2n, "two")];
  const batch = { events, deadLetters: [], skips: [], nextOffset: 3n };
  const counts = { outcome: "stored", duplicates: 1, conflicts: 1 };
  expect(await persistBatch(suite.db, claim, batch)).toEqual({ ...counts, written: 1, redelivered: 0 });
  expect(await persistBatch(suite.db, claim, batch)).toEqual({ ...counts, written: 0, redelivered: 1 });
  const common = { source: "/test", id: claim.topic, occurred_at: "2026-11-30T10:00:00+00:00" };
  expect(await rowsOf("events.duplicate", claim.topic)).toMatchObject([
    { ...common, offset: 1, differs: false },
    { ...common, offset: 2, differs: true },
  ]);
});

test("a skip has one row, which grows if the range is skipped again with other boundaries", async () => {
  const claim = await claimFresh();
  const pass = (...skips: [bigint, bigint][]) =>
    persistBatch(suite.db, claim, {
      events: [],
      deadLetters: [],
      skips: skips.map(([from, to]) => ({ from, to, kind: "NO_RECORD" as const })),
      nextOffset: 20n,
    });
  await pass([2n, 5n], [7n, 8n]);
  await pass([2n, 9n], [7n, 8n]);
  await pass([2n, 4n]);
  expect(await rowsOf("consumer.skip", claim.topic)).toMatchObject([
    { from_offset: 2, to_offset: 9, kind: "NO_RECORD", group_id: claim.group, partition: 3 },
    { from_offset: 7, to_offset: 8 },
  ]);
});

test("a dead letter inside a skip contradicts it only if the skip is NO_RECORD", async () => {
  const claim = await claimFresh();
  await skipRange(suite.db, createEventStore(suite.db), claim, { from: 0n, to: 10n, kind: "ELSEWHERE" });
  await skipRange(suite.db, createEventStore(suite.db), claim, { from: 10n, to: 20n, kind: "RESTART" });
  await skipRange(suite.db, createEventStore(suite.db), claim, { from: 20n, to: 30n, kind: "NO_RECORD" });
  // As reconciliation indexes dead letters whose batches were never committed.
  const letters = [5n, 15n, 25n].map((offset) => letterOf(claim, offset));
  await transaction(suite.db, (tx) => insertDeadLetters(tx, claim.group, letters));
  const accounts = await accountFor(
    suite.db,
    createEventStore(suite.db),
    { ...claim, from: 0n, to: 30n },
    AbortSignal.timeout(60_000),
  );
  expect(accounts).toMatchObject({
    deadLetters: 3n,
    skipped: 30n,
    unaccounted: 0n,
    contradictedRanges: [{ from: 25n, to: 26n }],
  });
});

test("a fenced or rejected batch writes nothing to any table", async () => {
  const claim = await claimFresh();
  const event = sketchEvent({
    offset: 0n,
    topic: claim.topic,
    id: claim.topic,
    time: "2026-11-30T10:00:00Z",
  });
  const duplicate = { ...event, position: { ...event.position, offset: 1n } };
  const batch = {
    events: [event, duplicate],
    deadLetters: [letterOf(claim, 2n)],
    skips: [{ from: 3n, to: 4n, kind: "NO_RECORD" as const }],
    nextOffset: 4n,
  };
  const poison = { ...event, event: { ...event.event, id: "other", subject: "\0" } };
  await expect(
    persistBatch(suite.db, claim, { ...batch, events: [...batch.events, poison] }),
  ).rejects.toMatchObject({ code: "22021" });
  const present = await takeOver(suite.db, { ...claim, owner: "b" });
  expect(await persistBatch(suite.db, claim, batch)).toEqual({ outcome: "fenced" });
  const tables = ["events.event", "events.duplicate", "consumer.dead_letter", "consumer.skip"];
  for (const table of tables) expect(await rowsOf(table, claim.topic)).toEqual([]);
  await persistBatch(suite.db, present, batch);
  for (const table of tables) expect(await rowsOf(table, claim.topic)).toHaveLength(1);
});

test("a source counts each of its duplicates and conflicts once, also if they are read again", async () => {
  const claim = await claimFresh();
  const scheme = { provider: "github" } as const;
  const settings = {
    description: "",
    scheme,
    locations: {},
    kept: {},
    tenant: null,
    secrets: new Uint8Array(),
  };
  for (const id of ["counted", "other"]) await createSource(suite.db, { ...settings, id });
  const records: readonly [principal: string, type: string][] = [
    ["sources/counted", "first"],
    ["sources/counted", "first"],
    ["sources/counted", "first"],
    ["sources/counted", "second"],
    ["a publisher", "first"],
  ];
  const first = sketchEvent({ source: "/sources/counted", offset: 0n });
  const events = records.map(([principal, type], offset) => ({
    ...first,
    event: { ...first.event, type },
    principal,
    position: { topic: claim.topic, partition: claim.partition, offset: BigInt(offset) },
  }));
  // The claim does not know the second time that it reads them again, as after a lost COMMIT.
  for (let round = 0; round < 2; round++) {
    await persistBatch(suite.db, claim, { events, deadLetters: [], skips: [], nextOffset: 5n });
    expect(await listSources(suite.db, { after: "", limit: 2 })).toMatchObject([
      { source: { duplicateCount: 2n, conflictCount: 1n } },
      { source: { duplicateCount: 0n, conflictCount: 0n } },
    ]);
  }
});
