import { expect } from "vitest";

import { type Delivery, DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type SubscriptionHealth } from "#gen/weir/v1/subscription_pb.ts";

import { type Channel } from "./driver.ts";
import { callsOf, type Entry, overlapping } from "./ledger.ts";
import { type Proxy } from "./proxy.ts";
import { type Outcome, type Scenario } from "./scenario.ts";

/** Where the test looks to see what has happened in a scenario. */
export interface Observer {
  readonly scenario: Scenario;
  readonly channel: Channel;
  readonly proxy: Proxy;
  /** By the ids of their events. */
  deliveries(): Promise<Map<string, Delivery>>;
  health(): Promise<SubscriptionHealth>;
  countConnections(): Promise<number>;
}

/** Throws unless the outcome holds now. What costs no request is checked first, because this is polled. */
export async function expectOutcome(outcome: Outcome, observer: Observer): Promise<void> {
  expectInDriver(outcome, observer);
  const { states, attemptErrors = {}, late, consumers, minRequests = {}, maxRequests = {} } = outcome;
  for (const [method, min] of Object.entries(minRequests))
    expect(observer.proxy.count(method), `requests for ${method}`).toBeGreaterThanOrEqual(min);
  for (const [method, max] of Object.entries(maxRequests))
    expect(observer.proxy.count(method), `requests for ${method}`).toBeLessThanOrEqual(max);

  const deliveries = await observer.deliveries();
  if (states !== undefined) expect(countStates(deliveries.values(), states)).toEqual(states);
  for (const [id, pattern] of Object.entries(attemptErrors))
    expect(deliveries.get(id)!.lastAttempt?.error, `the error of ${id}`).toMatch(pattern);
  if (outcome.maxConnections !== undefined)
    expect(await observer.countConnections(), "connections").toBeLessThanOrEqual(outcome.maxConnections);
  if (late !== undefined) expect(Number((await observer.health()).late), "late deliveries").toBe(late);
  if (consumers !== undefined) expect((await observer.health()).consumers).toHaveLength(consumers);
}

function expectInDriver(outcome: Outcome, { scenario: { always = {} }, channel }: Observer): void {
  const { entries } = channel;
  const calls = callsOf(entries);
  const count = (kind: Entry["kind"]): number => entries.filter((entry) => entry.kind === kind).length;
  const sinceRepair = entries.slice(entries.findIndex(({ kind }) => kind === "repair") + 1);
  const errors = entries.flatMap((entry) => (entry.kind === "error" ? [entry.text] : []));

  const exact = {
    calls: calls.map(({ length }) => length),
    largestCall: Math.max(...callsOf(sinceRepair).map(({ length }) => length)),
    errors: errors.length,
    hangs: count("hang"),
    aborts: count("abort"),
    overlaps: overlapping(entries).length,
    queriesElsewhere: count("queryElsewhere"),
    refusedWrites: count("refusedWrite"),
  };
  for (const key of Object.keys(exact) as (keyof typeof exact)[])
    if (key in outcome) expect(exact[key], `the outcome "${key}"`).toEqual(outcome[key]);
  for (const [id, times] of Object.entries(outcome.callsWith ?? {}))
    expect(calls.filter((ids) => ids.includes(id)).length, `calls with ${id}`).toBe(times);
  expect(calls.length, "calls").toBeLessThanOrEqual(outcome.maxCalls ?? Infinity);
  const goodCalls = calls.filter((ids) => ids.every((id) => !(id in always)));
  expect(goodCalls.length, "good calls").toBeLessThanOrEqual(outcome.maxGoodCalls ?? Infinity);
  if (outcome.error !== undefined) expect(errors.join("\n")).toMatch(outcome.error);
  if (outcome.log !== undefined) expect(channel.log()).toMatch(outcome.log);
}

function countStates(deliveries: Iterable<Delivery>, expected: object): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { leased, state, attemptCount } of deliveries) {
    const name = leased ? "leased" : Object.keys(DeliveryState)[state]!;
    const key = leased || name in expected ? name : `${name} ${attemptCount}`;
    counts[key] = (counts[key] ?? 0) + 1;
  }
  return counts;
}
