import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { outcomesOf } from "#postgres/accounting/outcomes.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";
import { persistBatch } from "../../support/persist.ts";

const suite = useDatabase();

const published = (each: StoredEvent) => ({ ...each, ...each.position });

test("an identical duplicate counts as stored, and a different one as a conflict", async () => {
  const [group, topic] = ["weir.persist.v1", `events-${randomUUID()}`];
  const claim = await takeOver(suite.db, { group, topic, partition: 0, owner: "a" });
  const events = ["one", "one", "two"].map((data, offset) =>
    sketchEvent({
      topic,
      offset: BigInt(offset),
      id: topic,
      time: "2026-11-30T10:00:00Z",
      data: new TextEncoder().encode(data),
    }),
  );
  await persistBatch(suite.db, claim, { events, deadLetters: [], skips: [], nextOffset: 3n });
  const positions = events.map(published);
  expect(await outcomesOf(suite.db, createEventStore(suite.db), { group, topic }, positions)).toEqual([
    "stored",
    "stored",
    "conflict",
  ]);
});

test("outcomes come from the rows of the current log only", async () => {
  const [group, topic] = ["weir.persist.v1", `events-${randomUUID()}`];
  const claim = await takeOver(suite.db, { group, topic, partition: 0, owner: "a" });
  const acceptTime = Date.now();
  const event = (offset: bigint, id: string) =>
    sketchEvent({ topic, partition: 0, offset, id, time: "2026-11-30T10:00:00Z", acceptTime });
  const position = { topic, partition: 0, offset: 2n };
  const deadLetter = {
    position,
    reason: "UNPERSISTABLE" as const,
    detail: "",
    time: 0,
    recordTime: acceptTime,
    attempt: 0,
    value: null,
    attributes: undefined,
    principal: undefined,
    letter: { ...position, topic: "dlq" },
  };
  await persistBatch(suite.db, claim, {
    events: [event(0n, topic), event(1n, topic)],
    deadLetters: [deadLetter],
    skips: [{ from: 3n, to: 4n, kind: "NO_RECORD" }],
    nextOffset: 4n,
  });
  const outcomes = () =>
    outcomesOf(
      suite.db,
      createEventStore(suite.db),
      { group, topic },
      [0n, 1n, 2n, 3n].map((offset) => published(event(offset, topic))),
    );
  expect(await outcomes()).toEqual(["stored", "stored", "dead_lettered", "skipped"]);

  // After a restore that Weir has not noticed yet, later events get the same offsets.
  const later = [0n, 1n, 2n].map((offset) =>
    published(sketchEvent({ topic, offset, acceptTime: acceptTime + 1 })),
  );
  expect(await outcomesOf(suite.db, createEventStore(suite.db), { group, topic }, later)).toEqual([
    "skipped",
    "skipped",
    "skipped",
  ]);

  // Recreate the topic: these offsets now hold other records, and one of them gets stored.
  await suite.db.pool.query({
    text: "update consumer.checkpoint set log_since = clock_timestamp() where topic = $1",
    values: [topic],
  });
  expect(await outcomes()).toEqual(["skipped", "skipped", "skipped", "skipped"]);
  const again = await takeOver(suite.db, { group, topic, partition: 0, owner: "b" });
  const events = [event(2n, `${topic} again`)];
  await persistBatch(suite.db, again, { events, deadLetters: [], skips: [], nextOffset: 4n });
  expect(await outcomes()).toEqual(["skipped", "skipped", "stored", "skipped"]);
});
