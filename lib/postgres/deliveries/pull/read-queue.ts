import { hasLimits, largestPull, type PullLimits, type Usage } from "#core/deliveries/pull-limits.ts";
import { SHARING_SETTINGS } from "#core/subscriptions/sharing.ts";
import { type PullDestination } from "#core/subscriptions/subscription.ts";

import { microsSql } from "../../db/encoding/columns.ts";
import { type Tx } from "../../db/tx.ts";
import { leasesOf } from "../../schema/delivery-lookups.ts";
import { IS_DUE, IS_LEASE_EXPIRED } from "../../schema/delivery-states.ts";
import { dueFrom } from "../../schema/queue-starts.ts";
import { type DueBatch, type EventSource, type PendingRead, prepareRead } from "../due.ts";
import { IS_ISOLATED } from "../gate.ts";
import { FRONT } from "../position.ts";
import { ISOLATED, NOT_ISOLATED, withRuns } from "../selections.ts";
import { type PullQueue } from "./queue.ts";
import { inTurns, IS_ISOLATED_DUE_IN_GROUP } from "./turns.ts";
import { deferStep } from "./ungrouped.ts";

/** What a client asks for. */
export interface Demand {
  readonly count: number;
  /** This many more, if the subscription allows prefetching. */
  readonly prefetchCount?: number;
  /** Up to this many with one order key, if the subscription allows prefetching. */
  readonly maxRunLength?: number;
  /** The client only wants to know whether it would get any. */
  readonly isWaitOnly?: boolean;
}

/** What a pull needs to know of its queue, besides the due deliveries. */
export interface QueueStatus extends Usage {
  readonly hasExpiredLease: boolean | null;
  /** The time until the first lease ends. */
  readonly firstExpiryMs: number | null;
  readonly isolatedLeases: readonly { failures: number; heldMs: number; remainingMs: number }[] | null;
  readonly isIsolatedDue: boolean;
  /** A later read may find due deliveries that this one did not reach. */
  readonly isSearching?: boolean;
}

/** A deferred read of a pull queue. Its results are available once its statements have run. */
export interface QueueRead {
  /** Whether it is right for these settings. It was prepared for those that the server remembered. */
  suits(destination: PullDestination): boolean;
  status(): QueueStatus;
  /** The due deliveries that are not isolated. It may fetch their events. */
  others(): Promise<DueBatch>;
}

const statusSql = (isIsolatedDueElsewhere: string): string => `
select (${microsSql("statement_timestamp()")})::float8 as now, count(*)::int as "inFlight",
  (select coalesce(${microsSql("next_lease_at")}, 0)::float8 from delivery.queue where subscription = $1) as "nextLeaseAt",
  bool_or(${IS_LEASE_EXPIRED}) as "hasExpiredLease",
  date_part('epoch', min(due_at) - statement_timestamp()) * 1000 as "firstExpiryMs",
  json_agg(json_build_object(
    'failures', attempt_count - schedule_start,
    'heldMs', date_part('epoch', statement_timestamp() - leased_at) * 1000,
    'remainingMs', date_part('epoch', due_at - statement_timestamp()) * 1000)) filter (where ${IS_ISOLATED}) as "isolatedLeases",
  ${isIsolatedDueElsewhere} or exists (
    select from (
      select suspicion from delivery.delivery where subscription = $1 and due_at >= ${dueFrom("$1")} and ${IS_DUE}
      order by due_at, position limit $2
    ) as front where ${IS_ISOLATED}) as "isIsolatedDue"
from ${leasesOf("$1")}`;

const STATUS = { name: "pull.status", text: statusSql("false") };
const STATUS_WITH_TURNS = { name: "pull.status-with-turns", text: statusSql(IS_ISOLATED_DUE_IN_GROUP) };

/** Defers the read that a pull starts from. It must follow the queue lock. */
export function deferQueueRead(tx: Tx, store: EventSource, queue: PullQueue, demand: Demand): QueueRead {
  const { key, ordered, settings = {}, ungrouped = { from: FRONT } } = queue;
  const { count, prefetchCount = 0, maxRunLength = 1 } = withinLimits(demand, settings);
  const hasTurns = settings.fairBy !== undefined;
  const front = hasTurns ? inTurns(false, settings.maxInFlightPerGroup) : NOT_ISOLATED;
  const due = prepareRead(
    store,
    [{ key, limit: count + prefetchCount, from: hasTurns ? ungrouped.from : FRONT }],
    ordered && maxRunLength > 1 ? withRuns(front, maxRunLength) : front,
  );
  const dueRows = tx.defer(due.statement);
  const statusRows = tx.defer<QueueStatus>({
    ...(hasTurns ? STATUS_WITH_TURNS : STATUS),
    values: [key, count],
  });
  const step = hasTurns ? deferStep(tx, key, ungrouped) : undefined;
  return {
    suits: (destination) => SHARING_SETTINGS.every((name) => destination[name] === settings[name]),
    status() {
      const status = statusRows().rows[0]!;
      if (step === undefined) return status;
      const { cursor, isSearching, isAtIsolated } = step(BigInt(status.now));
      queue.ungrouped = cursor;
      return { ...status, isSearching, isIsolatedDue: status.isIsolatedDue || isAtIsolated };
    },
    others: async () => (await due.interpret(tx, dueRows()))[0]!,
  };
}

/** Prepares the read of the next isolated delivery. */
export function prepareIsolatedRead(
  store: EventSource,
  { key, settings, ungrouped }: PullQueue,
): PendingRead {
  if (settings?.fairBy === undefined) return prepareRead(store, [{ key, limit: 1, from: FRONT }], ISOLATED);
  const request = { key, limit: 1, from: ungrouped?.from ?? FRONT };
  return prepareRead(store, [request], inTurns(true, settings.maxInFlightPerGroup));
}

/** Avoids reading events that the limits could never let this pull have, except for one that shows whether more are due. */
function withinLimits(demand: Demand, limits: PullLimits): Demand {
  return hasLimits(limits) ? { count: Math.min(demand.count, largestPull(limits) + 1) } : demand;
}
