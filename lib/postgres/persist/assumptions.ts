import type pg from "pg";

import { eventItem } from "#core/erasures/erasure.ts";
import { type StoredEvent } from "#core/event.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Statement } from "../db/pipeline.ts";
import { IS_SEARCHING } from "../erasures/erasures.ts";
import { FIND_ITEMS, itemParameters } from "../erasures/list.ts";
import { cachedVersion, type LockedRecipients, tenantEventTypes } from "../subscriptions/recipients.ts";

/**
 * Lets a transaction that stores events assume what it would otherwise read first: that the cached subscriptions are current,
 * that no tenant can get the events, and that no erasure applies to them. See docs/internals/decisions/persist-speed.md.
 */
export interface Assumptions {
  /** Returns undefined unless earlier transactions suggest that the assumptions hold for these events. */
  about(events: readonly StoredEvent[]): Assumed | undefined;
  /** Notes the results of `lockRecipients` and `RUNNING_ERASURES` in a transaction that assumed nothing. */
  readonly learn: (
    events: readonly StoredEvent[],
    locked: LockedRecipients,
    erasures: pg.QueryResult,
  ) => void;
  /** Notes that an assumption was wrong. */
  failed(): void;
}

/** What one transaction assumes. */
export interface Assumed {
  /** Takes the place of the result of `lockRecipients`. */
  readonly locked: LockedRecipients;
  /** Take the lock of `lockRecipients`, and fail the transaction if an assumption is wrong (`isWrongAssumption`). */
  readonly checks: readonly Statement[];
}

// The function reads the version after it has waited for its lock.
const CHECK_SUBSCRIPTIONS = `
select consumer.check_assumption(delivery.lock_operator_subscriptions() = $1, 'the subscriptions have changed')`;

// This is a separate statement, so that its snapshot includes whatever was committed during the waits for locks.
const CHECK_EVENTS = `
select consumer.check_assumption(
  not exists (select from admin.erasure where ${IS_SEARCHING}) and not exists (${FIND_ITEMS})
    and not exists (select from admin.event_type where public and type = any((select $4::text[])::text[])),
  'an erasure may apply or an event type has become public')`;

/** PostgreSQL logs an error for each wrong assumption, so a worker risks only this many in a period. */
const MAX_FAILURES = 3;
const FAILURE_PERIOD_MS = 300_000;
const MAX_PRIVATE_TYPES = 10_000;

/** Assumes nothing until it has learned from a transaction. */
export function createAssumptions(): Assumptions {
  const privateTypes = new Set<string>();
  let mayBeErasing = true;
  let failureTimes: readonly number[] = [];

  return {
    about(events) {
      failureTimes = failureTimes.filter((time) => performance.now() - time < FAILURE_PERIOD_MS);
      const version = cachedVersion();
      if (version === undefined || mayBeErasing || failureTimes.length >= MAX_FAILURES) return undefined;
      const types = tenantEventTypes(events);
      if (!types.every((type) => privateTypes.has(type))) return undefined;
      const values = [...itemParameters(events.map(eventItem)), encodeArray("text", types)];
      return {
        locked: { rows: [{ version, types: [] }] },
        checks: [
          { name: "assumptions.subscriptions", text: CHECK_SUBSCRIPTIONS, values: [version] },
          { name: "assumptions.events", text: CHECK_EVENTS, values },
        ],
      };
    },
    learn(events, locked, erasures) {
      mayBeErasing = erasures.rows.length > 0;
      if (privateTypes.size > MAX_PRIVATE_TYPES) privateTypes.clear();
      for (const type of tenantEventTypes(events)) privateTypes.add(type);
      for (const type of locked.rows[0]!.types) privateTypes.delete(type);
    },
    failed() {
      failureTimes = [...failureTimes, performance.now()];
    },
  };
}
