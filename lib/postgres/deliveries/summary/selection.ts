import { type DeliveryState, LEASE_EXPIRED } from "#core/deliveries/delivery.ts";
import { type DeliverySelection, selectableStates } from "#core/deliveries/selection.ts";

import { and, inArray, type SQL, sql } from "../../db/drizzle.ts";
import { orm, ormRead } from "../../db/orm.ts";
import { type Database } from "../../db/pool.ts";
import { type Tx } from "../../db/tx.ts";
import { ITS_SUBSCRIPTION } from "../../schema/delivery-lookups.ts";
import { deliveries, subscriptions } from "../../schema/tables/deliveries.ts";
import { MAX_RETRIED_AT_ONCE, waitsForRetry } from "../../subscriptions/queue.ts";
import { normalizedError } from "./error-text.ts";

// Summaries, lists, retries and recoveries all select deliveries with the expressions here, so a group's key means the same
// to each. Nothing of a group is stored, and an erasure that removes an error therefore leaves no trace of it.
//
// Every expression is about the rows `delivery` and `subscription`.

/** A selection, and what its caller may know. */
export interface CallerSelection extends DeliverySelection {
  /** The caller may not read the errors of pull clients, and so must not be able to tell them apart either. */
  readonly hidesErrors?: boolean;
}

/** SQL: follows `delivery` in a FROM clause, and adds the row `latest`. Its columns are null if there was no attempt. */
export const LATEST_ATTEMPT = `left join lateral (
  select * from delivery.attempt where attempt.delivery = delivery.id order by time desc limit 1) as latest on true`;

/** SQL: the normalized error of `latest`, or why the delivery failed if no attempt says so. */
export function errorPattern({ hidesErrors }: CallerSelection): string {
  const isHidden = `subscription.destination ->> 'kind' = 'pull' and latest.error <> '${LEASE_EXPIRED}'`;
  const text = normalizedError("latest.error");
  return `case when latest.outcome <> 'SUCCEEDED'
    then concat(latest.http_status, ' ', ${hidesErrors ? `case when ${isHidden} then '*' else ${text} end` : text})
    else delivery.failure_reason end`;
}

/** SQL: the key of an error's group. Recoveries and the audit log show it, so the uid keeps their readers from guessing the text. */
export function errorKey(pattern: string): string {
  return `encode(substr(sha256(convert_to(concat(subscription.uid, ${pattern}), 'UTF8')), 1, 6), 'hex')`;
}

/** SQL: the selection has the delivery. It offers the planner no index, so the statement must find the deliveries by other means. */
export function isSelected(selection: CallerSelection): SQL {
  const { error, finishedSince, finishedUntil } = selection;
  const time = (micros: string) => sql.param(BigInt(micros), deliveries.finishedAt);
  const ofDelivery = and(
    sql`delivery.state = any(${sql.param(selectableStates(selection))}::text[])`,
    finishedSince === undefined ? undefined : sql`delivery.finished_at >= ${time(finishedSince)}`,
    finishedUntil === undefined ? undefined : sql`delivery.finished_at < ${time(finishedUntil)}`,
  );
  const ofAttempt = and(
    wasHandledBy(selection),
    error === undefined ? undefined : sql`${sql.raw(errorKey(errorPattern(selection)))} = ${error}`,
  );
  const hasAttempt =
    ofAttempt && sql`(select ${ofAttempt} from (select) as one_row ${sql.raw(LATEST_ATTEMPT)})`;
  return sql`case when ${ofDelivery} then ${hasAttempt ?? sql`true`} else false end`;
}

// The consumers that may have done the work of a skipped duplicate: the last whose handler succeeded, and all that have held
// the delivery since. A consumer can commit and then be killed, or fail because the reply to its commit was lost.
const POSSIBLE_HANDLERS = `
  select consumer, consumer_version from delivery.attempt where attempt.delivery = delivery.id and not skipped and time >= all (
    select time from delivery.attempt where attempt.delivery = delivery.id and not skipped and outcome = 'SUCCEEDED')
  union all
  select nullif(split_part(holder, chr(9), 1), ''), split_part(holder, chr(9), 2) from unnest(delivery.earlier_holders) as holder`;

/** SQL: the selected consumer made the attempt `latest`. A skip counts for the possible handlers instead, if Weir knows any. */
function wasHandledBy({ consumer, consumerVersion }: DeliverySelection): SQL | undefined {
  // The columns are unqualified, because this condition is applied both to `handler` and to `latest`.
  const matches = and(
    consumer === undefined ? undefined : isConsumer(consumer),
    consumerVersion === undefined ? undefined : sql`consumer_version = ${consumerVersion}`,
  );
  if (matches === undefined) return undefined;
  const anyHandlerMatches = sql`(select bool_or((${matches}) is true) from (${sql.raw(POSSIBLE_HANDLERS)}) as handler)`;
  return sql`coalesce(case when latest.skipped then ${anyHandlerMatches} end, ${matches})`;
}

function isConsumer(name: string): SQL {
  return name.endsWith("*") ? sql`starts_with(consumer, ${name.slice(0, -1)})` : sql`consumer = ${name}`;
}

/** Returns the states of those of these deliveries that meet a condition, such as {@link isSelected}, by id. */
export async function readStatesWhere(
  tx: Tx,
  ids: readonly bigint[],
  condition: SQL | undefined,
): Promise<ReadonlyMap<bigint, DeliveryState>> {
  const rows = await orm(tx)
    .select({ id: deliveries.id, state: deliveries.state })
    .from(deliveries)
    .innerJoin(subscriptions, sql.raw(ITS_SUBSCRIPTION))
    .where(and(inArray(deliveries.id, ids), condition));
  return new Map(rows.map(({ id, state }) => [id, state]));
}

/** Finds the selected deliveries that wait for a retry, and one more than can be retried at once. It needs no queue lock. */
export async function findSelectedRetries(
  db: Database,
  key: number,
  selection: CallerSelection,
  signal: AbortSignal,
): Promise<bigint[]> {
  const rows = await ormRead(db, signal)
    .select({ id: deliveries.id })
    .from(deliveries)
    .innerJoin(subscriptions, sql`subscription.key = ${key}`)
    .where(
      and(sql`delivery.subscription = ${key} and ${sql.raw(waitsForRetry("now()"))}`, isSelected(selection)),
    )
    .orderBy(sql`due_at desc`)
    .limit(MAX_RETRIED_AT_ONCE + 1);
  return rows.map(({ id }) => id);
}
