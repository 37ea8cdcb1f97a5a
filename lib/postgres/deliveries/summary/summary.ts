import { FAILING_STATES, selectableStates } from "#core/deliveries/selection.ts";

import { and, type SQL, sql } from "../../db/drizzle.ts";
import { ormRead } from "../../db/orm.ts";
import { type Database } from "../../db/pool.ts";
import { deliveries } from "../../schema/tables/deliveries.ts";
import { type Restriction, shownBy } from "../../subscriptions/restriction.ts";
import { type CallerSelection, errorKey, errorPattern, isSelected, LATEST_ATTEMPT } from "./selection.ts";

/** What to summarize. See SummarizeDeliveriesRequest. */
export interface SummaryQuery {
  /** The key of the subscription. */
  readonly subscription: number;
  readonly restriction: Restriction;
  readonly by: "ERROR" | "CONSUMER" | "VERSION";
  readonly selection: CallerSelection;
  /** The range of creation times. `until` is exclusive. */
  readonly since?: bigint | undefined;
  readonly until?: bigint | undefined;
  /** The most deliveries to read. */
  readonly limit: number;
}

/** See DeliveryGroup in proto/weir/v1/delivery.proto. */
export interface DeliveryGroup extends Readonly<
  Record<"count" | "retrying" | "failed" | "delivered" | "skipped", number>
> {
  readonly key: string;
  readonly firstAt: bigint;
  readonly lastAt: bigint;
  /** The id of its newest delivery. */
  readonly sample: bigint;
}

/** See SummarizeDeliveriesResponse. */
export interface Summary {
  readonly groups: readonly DeliveryGroup[];
  readonly partial: boolean;
  readonly otherCount: number;
}

const MAX_GROUPS = 100;

/** Groups a subscription's deliveries by their latest attempt. It needs a pool with `QUEUE_SETTINGS`. */
export async function summarizeDeliveries(
  db: Database,
  query: SummaryQuery,
  signal?: AbortSignal,
): Promise<Summary> {
  const { subscription, by, selection, limit } = query;
  const values = {
    ERROR: errorPattern(selection),
    CONSUMER: "coalesce(latest.consumer, '')",
    VERSION: "coalesce(latest.consumer_version, '')",
  };
  const count = (state: string) => sql.raw(`(count(*) filter (where state = '${state}'))::int4`);
  // OFFSET keeps the planner from computing a value more than once for each delivery.
  const groups = sql`(
    select value, count(*)::int4 as size, ${count("RETRYING")} as retrying, ${count("FAILED")} as failed,
      ${count("DELIVERED")} as delivered, (count(*) filter (where state = 'DELIVERED' and skipped))::int4 as skipped,
      min(time) as first_at, max(time) as last_at, max(id) as sample
    from (
      select ${sql.raw(values[by])} as value, delivery.id, delivery.state, latest.skipped,
        coalesce(latest.time, delivery.finished_at, now()) as time
      from (${candidates(query, "id, state, finished_at, failure_reason, earlier_holders")} limit ${limit}) as delivery ${sql.raw(LATEST_ATTEMPT)}
      where ${and(isSelected(selection), by === "ERROR" ? undefined : sql`latest.time is not null`)} offset 0
    ) as examined group by value) as groups`;
  const reader = ormRead(db, signal);
  const rows = await reader
    .select({
      group: {
        key: sql<string>`${sql.raw(by === "ERROR" ? errorKey("value") : "value")}`,
        count: sql<number>`size`,
        retrying: sql<number>`retrying`,
        failed: sql<number>`failed`,
        delivered: sql<number>`delivered`,
        skipped: sql<number>`skipped`,
        firstAt: sql`first_at`.mapWith(deliveries.createdAt),
        lastAt: sql`last_at`.mapWith(deliveries.createdAt),
        sample: sql`sample`.mapWith(deliveries.id),
      },
      total: sql<number>`(sum(size) over ())::int4`,
    })
    .from(
      sql`(select uid, destination from delivery.subscription where key = ${subscription} offset 0) as subscription, lateral ${groups}`,
    )
    .orderBy(sql`size desc, last_at desc`)
    .limit(MAX_GROUPS);
  const beyond = await reader
    .select({ one: sql`1` })
    .from(sql`(${candidates(query, "1")} offset ${limit} limit 1) as beyond`);
  return {
    groups: rows.map(({ group }) => group),
    partial: beyond.length > 0,
    otherCount: rows.reduce((rest, { group }) => rest - group.count, rows[0]?.total ?? 0),
  };
}

/** SQL: the deliveries that a summary may count, state by state, and each state from its newest. */
function candidates(
  { subscription, restriction, by, selection, since, until }: SummaryQuery,
  columns: string,
): SQL {
  const states = selectableStates(selection).filter(
    (state) => by !== "ERROR" || FAILING_STATES.includes(state),
  );
  const { finishedUntil } = selection;
  const created = (comparison: string, time: bigint | string | undefined): SQL | undefined =>
    time === undefined
      ? undefined
      : sql`created_at ${sql.raw(comparison)} ${sql.param(BigInt(time), deliveries.createdAt)}`;
  // A delivery is created before it finishes, so the newer ones need not use up the limit.
  const isCandidate = and(
    created(">=", since),
    created("<", until),
    created("<", finishedUntil),
    shownBy(restriction),
  );
  return sql`select found.* from unnest(${sql.param(states)}::text[]) as wanted, lateral (
    select ${sql.raw(columns)} from delivery.delivery
    where ${and(sql`delivery.subscription = ${subscription} and state = wanted`, isCandidate)} order by created_at desc, id desc
  ) as found`;
}
