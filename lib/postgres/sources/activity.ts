import { type ProviderName } from "#core/signatures/providers.ts";

import { and, desc, eq, gt, lt, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { rejections, sources } from "../schema/tables/sources.ts";

/** A stored rejection. Its time is in microseconds since 1970. */
export type RejectionRow = typeof rejections.$inferSelect;

/** A rejection that is not saved yet. */
export interface NewRejection extends Pick<
  RejectionRow,
  "reason" | "deliveryId" | "likelyCause" | "verified"
> {
  readonly time: Date;
}

/** What one source has received since a server last saved that. */
export interface Activity {
  accepted: number;
  /** The accepted requests in which the id was not found. */
  missingIds: number;
  missingTypes: number;
  lastAcceptTime?: Date;
  lastHandshakeTime?: Date;
  /** By reason. */
  readonly rejected: Record<string, number>;
  /** The latest of them, oldest first. */
  readonly rejections: NewRejection[];
}

/** How many rejections a source keeps. Anyone can cause those that are not verified. */
export const KEPT_REJECTIONS = { verified: 1_000, unverified: 100 } as const;

// A fixed order prevents deadlocks between servers. A source that has been deleted drops out of each statement.
const LOCK = "select from admin.source where key = any($1::int8[]) order by key for no key update";

const ADD_COUNTS = `
update admin.source set
  accepted_count = accepted_count + added.accepted,
  missing_id_count = missing_id_count + added."missingIds",
  missing_type_count = missing_type_count + added."missingTypes",
  last_accepted_at = greatest(last_accepted_at, added."lastAcceptTime"),
  last_handshake_at = greatest(last_handshake_at, added."lastHandshakeTime"),
  rejected_counts = rejected_counts || coalesce((
    select jsonb_object_agg(reason, requests::int8 + coalesce((rejected_counts ->> reason)::int8, 0))
    from jsonb_each_text(added.rejected) as counted (reason, requests)), '{}')
from jsonb_to_recordset($1) as added (
  key int8, accepted int8, "missingIds" int8, "missingTypes" int8,
  "lastAcceptTime" timestamptz, "lastHandshakeTime" timestamptz, rejected jsonb)
where source.key = added.key`;

const ADD_REJECTIONS = `
insert into admin.source_rejection (source, rejected_at, reason, delivery_id, likely_cause, verified)
select key, time, reason, "deliveryId", "likelyCause", verified
from rows from (jsonb_to_recordset($1) as (
  key int8, time timestamptz, reason text, "deliveryId" text, "likelyCause" text, verified boolean)) with ordinality as added
join admin.source using (key)
order by ordinality`;

const REMOVE_OLDEST = `
delete from admin.source_rejection as rejection using (
  select source, id, verified, row_number() over (partition by source, verified order by id desc) as nth
  from admin.source_rejection where source = any($1::int8[])
) as ranked
where (rejection.source, rejection.id) = (ranked.source, ranked.id)
  and nth > case when ranked.verified then ${KEPT_REJECTIONS.verified} else ${KEPT_REJECTIONS.unverified} end`;

/** Adds to the counts and rejections of the sources with these keys, in one transaction. */
export async function saveActivity(
  db: Database,
  bySource: readonly (readonly [key: bigint, activity: Activity])[],
): Promise<void> {
  const counts = bySource.map(([key, activity]) => ({
    ...activity,
    key: String(key),
    rejections: undefined,
  }));
  const added = bySource.flatMap(([key, activity]) =>
    activity.rejections.map((rejection) => ({ ...rejection, key: String(key) })),
  );
  await transaction(db, async (tx) => {
    await tx.query({ text: LOCK, values: [counts.map(({ key }) => key)] });
    await tx.query({ text: ADD_COUNTS, values: [JSON.stringify(counts)] });
    if (added.length === 0) return;
    await tx.query({ text: ADD_REJECTIONS, values: [JSON.stringify(added)] });
    await tx.query({ text: REMOVE_OLDEST, values: [[...new Set(added.map(({ key }) => key))]] });
  });
}

/** Lists the rejections of the source with this key, the last saved first. */
export function listRejections(
  db: Database,
  source: bigint,
  { before, limit }: { readonly before: bigint | undefined; readonly limit: number },
  signal?: AbortSignal,
): Promise<readonly RejectionRow[]> {
  return ormRead(db, signal)
    .select()
    .from(rejections)
    .where(and(eq(rejections.source, source), before === undefined ? undefined : lt(rejections.id, before)))
    .orderBy(desc(rejections.id))
    .limit(limit);
}

/** A source with final rejections, and the time of the newest in microseconds since 1970. */
export interface FinalRejections {
  readonly id: string;
  readonly newestAt: bigint;
}

/** Lists the sources with a verified rejection since a time that no retry mends: it was too large, or its provider does not retry. */
export function listFinalRejections(
  db: Database,
  { since, withoutRetries }: { readonly since: bigint; readonly withoutRetries: readonly ProviderName[] },
  signal?: AbortSignal,
): Promise<readonly FinalRejections[]> {
  const isFinal = sql`(${rejections.reason} = 'TOO_LARGE' or ${sources.scheme} ->> 'provider' in ${withoutRetries})`;
  return ormRead(db, signal)
    .select({ id: sources.id, newestAt: sql`max(${rejections.rejectedAt})`.mapWith(rejections.rejectedAt) })
    .from(rejections)
    .innerJoin(sources, eq(sources.key, rejections.source))
    .where(and(eq(rejections.verified, true), gt(rejections.rejectedAt, since), isFinal))
    .groupBy(sources.id);
}
