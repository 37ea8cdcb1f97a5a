import { isLastAttempt } from "#core/deliveries/delivery.ts";
import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";

import { bulkRows } from "../../db/bulk-rows.ts";
import { encodeArray } from "../../db/encoding/binary-format.ts";
import { type Tx } from "../../db/tx.ts";
import { IS_HELD } from "../../restores/hold.ts";
import { isDeliveryOf } from "../../schema/delivery-lookups.ts";
import { CHANGE, IS_DUE, unindexed } from "../../schema/delivery-states.ts";
import { eventHash } from "../../schema/keys.ts";
import { HANDOVER_LOCK } from "../../subscriptions/queue.ts";
import { COMMIT_MARGIN_MICROS, MAX_READ_BYTES } from "../due.ts";
import { admit, GATE_COLUMNS, type GateRow, selectRules } from "../gate.ts";
import { type HandoverTerms, type LeasedDelivery } from "./pull.ts";
import { PULL_SETTINGS } from "./queue.ts";

// Leases new deliveries to long polls, in the transaction that creates them. Its statements can share a round trip with
// COMMIT, so they check everything themselves. They do not repeat `permissionsOf`: the last pull applied that rule, and they
// check that the subscription has not changed since. docs/internals/decisions/pulls.md explains the design.

/** A long poll that is set aside for one transaction of the persist worker. Exactly one of its methods must be called. */
export interface ReservedLongPoll extends HandoverTerms {
  readonly waitId: bigint;
  /** Who waits, from `formatLeaseholder`. */
  readonly holder?: string | undefined;
  /** The most deliveries that it takes. */
  readonly count: number;
  /** Gives it what was leased, which may be nothing. */
  committed(leased: readonly LeasedDelivery[], isMoreDue: boolean): void;
  /** The commit failed or is in doubt, or a leased delivery must not be attempted. Every lease of the long poll must be released. */
  failed(): void;
}

// The persist worker never waits for a queue: it skips those whose handovers are blocked. The keys of the others reach the next
// statement in a setting. That has to be a separate statement, to see a pause or a cancellation that committed just before the lock.
const LOCK = `
select set_config('weir.locked_queues', array(
    select key from unnest((select $1::int4[])) as key where pg_try_advisory_xact_lock_shared(${HANDOVER_LOCK}, key))::text, true),
  ${Object.entries(PULL_SETTINGS)
    .map(([name, value]) => `set_config('${name}', '${value}', true)`)
    .join(", ")}`;

// The new deliveries are due at now(). The search for earlier ones starts at the last pull, because a long-running transaction
// can keep any number of finished deliveries at the front of the index, and those must not slow the persist worker down.
const HAS_BACKLOG = `(
  select true from delivery.delivery where subscription = offer.key and due_at >= offer.since and due_at < now()
  order by due_at limit 1) is not null`;

interface Offer {
  readonly key: number;
  readonly poll: ReservedLongPoll;
  readonly stored: StoredEvent;
}

const OFFERS = bulkRows<Offer>(
  {
    key: ["int4", ({ key }) => key],
    uid: ["text", ({ poll }) => poll.uid],
    known_revision: ["int4", ({ poll }) => poll.revision],
    since: ["timestamptz", ({ poll }) => poll.readAt - COMMIT_MARGIN_MICROS],
    wait: ["int8", ({ poll }) => poll.waitId],
    lease_ms: ["int4", ({ poll }) => Math.ceil(poll.leaseMs)],
    time: ["timestamptz", ({ stored }) => occurredAt(stored)],
    hash: ["text", ({ stored }) => eventHash(stored.event)],
    holder: ["text", ({ poll }) => poll.holder],
  },
  { hidesCount: true },
);

// Every change of a subscription raises its revision, including a pause and its deletion.
const LEASE = `
with offered as materialized (
  select found.* from ${OFFERS.unnest} with ordinality as offer (${OFFERS.names}, number), lateral (
    select id, wait, holder, lease_ms, number::int4, ${GATE_COLUMNS} from delivery.delivery, (${selectRules("offer.key")}) as rules
    where ${isDeliveryOf("offer.time", "offer.hash::uuid", "offer.key")} and ${unindexed(`stored_at = now() and ${IS_DUE}`)}
      and revision = known_revision and recovery is null offset 0
  ) as found
  where offer.key = any(current_setting('weir.locked_queues')::int4[]) and not ${IS_HELD} and not ${HAS_BACKLOG}
    and offer.uid = (select uid::text from delivery.subscription where key = offer.key and state = 'ACTIVE')
), leased as (${CHANGE.handOver("offered")})
select * from offered`;

type OfferRow = GateRow & { readonly number: number };

const MUST_BE_LAST = "A handover changes the planner's settings. Run this statement before it.";

/**
 * Leases the deliveries of these events, by subscription key, to the long polls that `reserve` finds, and answers those when
 * `tx` ends. Seals `tx`. After the commit, it calls `onEmptied` for each subscription that has no new delivery left.
 */
export function handOver(
  tx: Tx,
  events: ReadonlyMap<number, readonly StoredEvent[]>,
  reserve: (key: number) => ReservedLongPoll | undefined,
  onEmptied: (key: number) => void,
): void {
  const offers = [...events].flatMap(([key, all]) => {
    const poll = reserve(key);
    return poll === undefined ? [] : fitting(all, poll.count).map((stored) => ({ key, poll, stored }));
  });
  // Sealing without offers too makes a misplaced statement fail every time.
  if (offers.length === 0) return tx.seal(MUST_BE_LAST);
  const polls = new Map(offers.map(({ key, poll }) => [key, poll]));
  tx.defer({ name: "handover.lock", text: LOCK, values: [encodeArray("int4", [...polls.keys()])] });
  const result = tx.defer<OfferRow>({ name: "handover.lease", text: LEASE, values: OFFERS.values(offers) });
  tx.seal(MUST_BE_LAST);
  tx.onEnd((isCommitted) => {
    if (!isCommitted) return polls.forEach((poll) => poll.failed());
    const rowsByKey = Map.groupBy(result().rows, ({ number }) => offers[number - 1]!.key);
    for (const [key, poll] of polls) {
      const leased = (rowsByKey.get(key) ?? []).map((row) => toLeased(row, offers[row.number - 1]!));
      if (leased.every((each) => each !== undefined)) {
        const isMoreDue = leased.length < events.get(key)!.length;
        if (!isMoreDue) onEmptied(key);
        poll.committed(leased, isMoreDue);
      } else poll.failed();
    }
  });
}

/** The first events, within the limits of one response. */
function fitting(events: readonly StoredEvent[], count: number): readonly StoredEvent[] {
  let bytes = 0;
  return events.slice(0, count).filter(({ event }) => {
    const fits = bytes < MAX_READ_BYTES;
    bytes += event.data?.bytes.byteLength ?? 0;
    return fits;
  });
}

/** Returns undefined if the gate refuses the delivery. */
function toLeased(row: GateRow, { stored, poll }: Offer): LeasedDelivery | undefined {
  const admission = admit(row, stored);
  if (admission.verdict !== "attempt") return undefined;
  const { delivery } = admission;
  return {
    ...delivery,
    leasedAt: delivery.storedAt,
    continuesRun: false,
    isLastAttempt: isLastAttempt(delivery, poll.retry),
  };
}
