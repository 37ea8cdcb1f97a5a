import { type LogPosition, type StoredEvent } from "#core/event.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type ConsumedPartition } from "#postgres/accounting/log-audit.ts";
import { type Database } from "#postgres/db/pool.ts";
import { hasExpired } from "#postgres/retention/expired-ranges.ts";
import { findKeptEvent } from "#postgres/retention/kept-events.ts";
import { type Facts, type JourneyTarget, positionKey } from "./facts.ts";
import { type Station } from "./stations.ts";

/** What is left of an event that retention has removed. */
export interface Expiry {
  /** Its copy, if deliveries still need it. */
  readonly kept: StoredEvent | undefined;
  /** The positions from which an event was stored that has expired, by {@link positionKey}. */
  readonly positions: ReadonlySet<string>;
}

/**
 * Looks for the target among the expired events.
 *
 * @param candidates positions in the events topic that may have carried it.
 */
export async function findExpiry(
  db: Database,
  {
    target,
    facts,
    passed,
  }: { target: JourneyTarget; facts: Facts; passed: ReadonlyMap<number, ConsumedPartition> },
  candidates: readonly LogPosition[],
  signal: AbortSignal,
): Promise<Expiry> {
  const positions = new Set<string>();
  for (const position of candidates) {
    const logSince = passed.get(position.partition)?.logSince;
    if (logSince === undefined || facts.stored.has(positionKey(position))) continue;
    if (await hasExpired(db, position, logSince, signal)) positions.add(positionKey(position));
  }
  const isStored = [...facts.stored.values()].some(({ eventTime }) => eventTime === target.time);
  const kept = isStored ? undefined : await findKeptEvent(db, target, ALL_EVENTS, signal);
  if (kept !== undefined) positions.add(positionKey(kept.position));
  return { kept, positions };
}

/** One station for each of the event's own positions that has expired. */
export function expiredStations({ kept, positions }: Expiry, own: readonly LogPosition[]): Station[] {
  const distinct = new Map(own.map((position) => [positionKey(position), position]));
  return [...distinct].flatMap(([key, position]): Station[] => {
    const value = { held: kept !== undefined && positionKey(kept.position) === key };
    return positions.has(key) ? [{ position, station: { case: "expired", value } }] : [];
  });
}
