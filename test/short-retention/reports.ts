import { expect } from "vitest";

import { expiryOf, mayHaveExpired } from "#core/retention/expiry.ts";
import { type RetentionRule } from "#core/retention/rule.ts";
import { type EventReader } from "#core/store/store.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readRetentionLayout } from "#postgres/retention/short-parts.ts";

import { findKeptSince } from "../../server/retention/kept-since.ts";
import { floorFor } from "../../server/tail/floor.ts";
import { createMeasurePlan } from "../../workers/retention/plan.ts";
import { listOverlaps, whereSays } from "../support/short-retention.ts";
import { dueTime, matches, type Model, type ModelEvent } from "./model.ts";

// Compares what Weir says with the model. The model's `dueTime` also decides what each run must remove, so whatever is said here is
// what later happens.

const NEVER = new AbortController().signal;

/** What Weir says of the future: when each stored event expires, and how many of the listed sources' events never do. */
export async function expectForecasts(
  db: Database,
  store: EventReader,
  model: Model,
  rule: RetentionRule,
): Promise<void> {
  const layout = await readRetentionLayout(db);
  const events = [...model.stored.values()];
  const misreported = events.filter(
    (event) => expiryOf(layout, event.source, event.time).time !== dueTime(rule, event),
  );
  expect(misreported).toEqual([]);
  for (const event of events.slice(-3)) {
    const due = dueTime(rule, event);
    const day = /of this one is (\S+)/.exec((await whereSays(db, event)) ?? "")?.[1];
    expect(day === undefined ? Infinity : Date.parse(day)).toBe(due);
  }

  const isKeptLonger = (event: ModelEvent): boolean =>
    dueTime(rule, event) === Infinity &&
    (rule.short?.sources.some((each) => matches(each, event.source)) ?? false);
  const { keptLonger = [] } = (await createMeasurePlan(db, {}, store)(NEVER)) ?? {};
  expect(keptLonger.reduce((sum, { count }) => sum + count, 0)).toBe(events.filter(isKeptLonger).length);
  expect(await listOverlaps(db)).toEqual([]);
}

/** What resends, sums and tails learn of the past. */
export async function expectRemovalsKnown(
  db: Database,
  store: EventReader,
  topic: string,
  model: Model,
): Promise<void> {
  const layout = await readRetentionLayout(db);
  expect(
    model.removed.filter(({ source, time }) => !mayHaveExpired(layout, source, time, -Infinity)),
  ).toEqual([]);
  const floors = await store.logFloor(topic);
  for (const source of ["/api", "/devices/1", "/orders"]) {
    const query = { filter: filterOf(`source = "${source}"`), visibility: ALL_EVENTS, now: Date.now() };
    const keptSince = await findKeptSince({ database: db, store, topic }, query, NEVER);
    const times = model.removed.filter((event) => event.source === source).map(({ time }) => time);
    expect(Number(keptSince ?? -Infinity) / 1_000).toBeGreaterThanOrEqual(Math.max(...times) + 1);
    const hasFloor = floorFor(floors, query).offsets.size > 0;
    if (source === "/orders") expect([keptSince, hasFloor]).toEqual([undefined, false]);
    else expect(hasFloor || times.length === 0).toBe(true);
  }
}

/** After a finished run with the right time, nothing is said to have expired beyond that time and the last removed event. */
export async function expectNothingAhead(db: Database, model: Model, now: number): Promise<void> {
  const limit = Math.max(now, ...model.removed.map(({ time }) => time + 1));
  const { parts } = await readRetentionLayout(db);
  expect(parts.filter(({ expiredBefore = -Infinity }) => expiredBefore > limit)).toEqual([]);
}
