import { randomUUID } from "node:crypto";
import { durationMs, timestampMs } from "@bufbuild/protobuf/wkt";

import { RelayState } from "../../../sdk/admin.ts";
import { mayMatchType } from "../../../lib/frontend/event-types/may-match.ts";
import { type Delivery, type Event, type WeirClient } from "../../../sdk/index.ts";
import { searchAll } from "./search.ts";

// The reasons why a search may not find an effect although the handler has produced it.

/** Storing counts as behind from this age on, because an outbox that has just caught up puts old events into the log. */
const STORING_BEHIND_MS = 10_000;
/** How far the clock of a handler, or of the server that received an event, may be behind the database's. */
const CLOCK_SKEW_MS = 60_000;

/** The findings of the status which say that accepted events may be gone. */
const LOSS_CODES = new Set([
  "RESTORE_HOLD",
  "OUTBOX_EVENTS_LOST",
  "EVENTS_MAY_BE_LOST",
  "STORED_EVENTS_LOST",
  "TOPIC_DELETED",
  "TOPIC_REPLACED",
]);
/** If one of these checks has failed, the status would not show such a finding. */
const LOSS_CHECKS = new Set(["checks/outboxes", "checks/storing"]);

/** Describes each reason to think that Weir has lost events, with its remedy. Call it before {@link findUnstored}. */
export async function findLosses(client: WeirClient): Promise<string[]> {
  const admin = await client.admin();
  const { findings } = await admin.status.getStatus({});
  return findings
    .filter(({ code, resource }) => LOSS_CODES.has(code) || LOSS_CHECKS.has(resource))
    .map(({ title, detail }) => `${title}. ${detail}`);
}

/**
 * Says where an event that was produced between two times could be waiting instead of being stored. Call it before searching.
 * It looks in the order in which events travel, so that one that moves on meanwhile is seen in the next place.
 */
export async function findUnstored(
  client: WeirClient,
  since: string,
  untilMs: number,
): Promise<string | undefined> {
  const admin = await client.admin();
  const { outboxes } = await admin.outboxes.listOutboxes({});
  for (const { name, relayState, poisoned, oldestPendingTime } of outboxes) {
    if (relayState === RelayState.UNAVAILABLE) return `Its effect may be in ${name}, which is unavailable.`;
    if (poisoned > 0n) return `Its effect may be a poisoned entry of ${name}.`;
    if (oldestPendingTime !== undefined && timestampMs(oldestPendingTime) <= untilMs)
      return `Its effect may be in ${name}, which is behind.`;
  }
  if (await hasUnstoredBefore(client, Math.max(untilMs, Date.now() - STORING_BEHIND_MS)))
    return "Its effect may be in the event log, because the persist worker is behind.";
  const query = { filter: `time >= "${since}"`, unresolved: true, pageSize: 1 };
  const { deadLetters } = await admin.deadLetters.listDeadLetters(query);
  if (deadLetters.length === 0) return undefined;
  return "Its effect may be an unresolved dead letter. Replay or resolve those in `weir dead-letters list`.";
}

/** Whether the event log may have an event that was accepted before a time and is not stored yet. */
export async function hasUnstoredBefore(client: WeirClient, timeMs: number): Promise<boolean> {
  const ageMs = Date.now() - timeMs;
  const { consumers } = await (await client.admin()).consumers.listConsumers({});
  return consumers.some(({ lag, oldestAge }) => lag !== 0n && (!oldestAge || durationMs(oldestAge) >= ageMs));
}

/** Finds the time before which retention may have removed expected effects, in milliseconds since 1970. Call it after searching. */
export async function findEffectsKeptSince(client: WeirClient, expect: string): Promise<number> {
  // A result says what retention may have taken from its period. No event has this cause, so nothing is counted.
  const filter = `time >= "1970-01-01T00:00:00Z" AND ext.causationid = "${randomUUID()}" AND (${expect})`;
  const { keptSince } = await client.stats({ filter });
  return keptSince?.getTime() ?? -Infinity;
}

/** The earliest `time` that an effect is taken to have. A handler may give it the time of its cause. */
export function earliestEffectMs({ createTime, eventTime }: Delivery): number {
  return Math.min(timestampMs(eventTime!), timestampMs(createTime!) - CLOCK_SKEW_MS);
}

/** An erased event that may have been an expected effect. An erasure removes the link to the cause. */
export interface ErasedEffect {
  readonly name: string;
  /** It existed by this time, by the database's clock. So no delivery that was created later can have caused it. */
  readonly existedMs: number;
}

/** Finds the latest erased event that may have been an expected effect. */
export async function findErased(
  client: WeirClient,
  since: string,
  expect: string,
): Promise<ErasedEffect | undefined> {
  // No filter selects erased events, but few others lack all of these attributes.
  const filter = `receive_time >= "${since}" -subject:* -datacontenttype:* -ext.causationid:*`;
  let latest: ErasedEffect | undefined;
  for await (const event of searchAll(client, filter)) {
    if (!mayHaveMatched(event, expect)) continue;
    const existedMs = Math.min(
      timestampMs(event.eraseTime!),
      timestampMs(event.receiveTime!) + CLOCK_SKEW_MS,
    );
    if (existedMs > (latest?.existedMs ?? 0)) latest = { name: event.name, existedMs };
  }
  return latest;
}

/** Whether an event was erased, and may have matched a filter before that. */
export function mayHaveMatched({ eraseTime, cloudEvent }: Event, filter: string): boolean {
  return eraseTime !== undefined && mayMatchType(filter, cloudEvent!.type, [cloudEvent!.source]);
}
