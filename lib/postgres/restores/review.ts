import { formatApiKeyName } from "#core/api-keys.ts";
import { formatEventTypeName } from "#core/event-types/name.ts";
import { sourceName } from "#core/sources/name.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";
import { formatTenantName, formatTokenName } from "#core/tenants/name.ts";

import { desc, lt } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { auditEntries } from "../schema/tables/audit.ts";
import { type Hold } from "./hold.ts";

/** A kind of resource that grants access, and that may have been revoked since the backup. */
interface Kind {
  readonly title: string;
  /** The arguments of `weir` that list them. */
  readonly command: string;
  /** SQL: their keys, as `id` and perhaps `tenant`. */
  readonly query: string;
  readonly nameOf: (row: { readonly id: string; readonly tenant: string }) => string;
}

const KINDS: readonly Kind[] = [
  {
    title: "API keys",
    command: "keys list --local",
    query: "select id from admin.api_key where expires_at is null or expires_at > now()",
    nameOf: ({ id }) => formatApiKeyName(id),
  },
  {
    title: "Sources",
    command: "sources list",
    query: "select id from admin.source",
    nameOf: ({ id }) => sourceName(id),
  },
  {
    title: "Tenants with tokens or settings",
    command: "tenants list",
    query: "select id from admin.tenant",
    nameOf: ({ id }) => formatTenantName(id),
  },
  {
    title: "Tenant tokens",
    command: "tenants tokens TENANT",
    query: "select tenant, id from admin.tenant_token where expires_at > now()",
    nameOf: ({ tenant, id }) => formatTokenName({ tenant, id: BigInt(id) }),
  },
  {
    title: "Tenants' subscriptions",
    command: "subscriptions list --tenant -",
    query: "select id from delivery.subscription where deleted_at is null and tenant is not null",
    nameOf: ({ id }) => formatSubscriptionName(id),
  },
  {
    title: "Your subscriptions",
    command: "subscriptions list",
    query: "select id from delivery.subscription where deleted_at is null and tenant is null",
    nameOf: ({ id }) => formatSubscriptionName(id),
  },
  {
    title: "Public event types",
    command: "types list",
    query: "select type as id from admin.event_type where public",
    nameOf: ({ id }) => formatEventTypeName(id),
  },
];

const MAX_NAMES = 20;

/** The resources of one kind that the operator should review. */
export interface Review extends Pick<Kind, "title" | "command"> {
  readonly count: number;
  /** The first few. Names are percent-encoded, so they are safe to print. */
  readonly names: readonly string[];
}

/** Lists what grants access in this database, by kind. */
export async function listForReview(db: Database): Promise<readonly Review[]> {
  const reviews: Review[] = [];
  for (const { title, command, query, nameOf } of KINDS) {
    const { rows } = await db.pool.query<{ id: string; tenant: string; count: number }>(
      `select *, count(*) over ()::int as count from (${query}) as found order by found limit ${MAX_NAMES}`,
    );
    reviews.push({ title, command, count: rows[0]?.count ?? 0, names: rows.map(nameOf) });
  }
  return reviews;
}

/** The time of the last audited call before a hold, in microseconds since 1970. The backup lacks what came later. */
export async function lastAuditedBefore(db: Database, { heldAt }: Hold): Promise<bigint | undefined> {
  const [last] = await orm(db.pool)
    .select({ time: auditEntries.time })
    .from(auditEntries)
    .where(lt(auditEntries.time, heldAt))
    .orderBy(desc(auditEntries.id))
    .limit(1);
  return last?.time;
}
