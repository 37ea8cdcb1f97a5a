import type pg from "pg";

import { type StoredEvent } from "#core/event.ts";
import { createEvaluator, type Evaluator } from "#core/filter/evaluate.ts";
import { createMatcher, type Matcher } from "#core/subscriptions/matcher.ts";
import { createSelectionCache, selectionOf } from "#core/subscriptions/selection.ts";
import {
  type Destination,
  type PullDestination,
  type Subscription,
} from "#core/subscriptions/subscription.ts";
import { tenantOf } from "#core/tenants/tenant.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Statement } from "../db/pipeline.ts";
import { type Selection, selectList } from "../db/select-list.ts";
import { type Tx } from "../db/tx.ts";
import { subscriptions } from "../schema/tables/deliveries.ts";

// Storing holds the subscriptions that its events could match with a shared lock, and a change takes that lock
// exclusively. So a transaction that stores events either commits before the change does, or sees it. The operator's
// subscriptions have one lock and are cached. Tenants' are locked by tenant and read for each batch.

/** What creating a delivery needs to know of its subscription. */
export interface Recipient extends Pick<
  Subscription,
  "key" | "tenant" | "ordered" | "delayMs" | "expectEveryMs"
> {
  readonly destination:
    | Pick<Exclude<Destination, PullDestination>, "kind">
    | Pick<PullDestination, "kind" | "coalesce" | "fairBy">;
}

type Row = Recipient & Pick<Subscription, "id" | "filter">;

const FIELDS: Selection<Omit<Row, "destination">> = {
  key: subscriptions.key,
  id: subscriptions.id,
  tenant: subscriptions.tenant,
  filter: subscriptions.filter,
  ordered: subscriptions.ordered,
  delayMs: `${subscriptions.delayMs.name}::float8`,
  expectEveryMs: `${subscriptions.expectEveryMs.name}::float8`,
};

const COLUMNS = selectList<Row>({
  ...FIELDS,
  // Of these parts of a destination, only `fairBy` can change.
  destination: `json_strip_nulls(json_build_object('kind', destination -> 'kind', 'coalesce', destination -> 'coalesce', 'fairBy', destination -> 'fairBy'))`,
});

/** Storing queues up behind a change that waits for its lock, so the change gives up quickly. */
const LOCK_TIMEOUT = "2s";

/**
 * The operator's subscriptions, with no matcher if there are none. `changeRecipients` sets a random version,
 * so a list from another database, or from before a restore, cannot be taken for the current one.
 */
let cache: { readonly version: string; readonly matcher: Matcher<Recipient> | undefined } | undefined;

const prepareOperatorFilters = createSelectionCache();

/** Tenants' filters and their total length. Parsing a long one for each batch would cost more than evaluating it. */
let prepared = { byText: new Map<string, Evaluator>(), length: 0 };
const MAX_PREPARED_LENGTH = 256 * 1_024;

const LOCK_LIST = `
select delivery.lock_operator_subscriptions() as version,
  array(select type from admin.event_type where public and type = any((select $1::text[])::text[])) as types`;

/** The result of {@link lockRecipients}: the version of the operator's subscriptions, and the public types of tenants' events. */
export type LockedRecipients = Pick<pg.QueryResult<{ version: string; types: string[] }>, "rows">;

/** The version of the operator's subscriptions that {@link readRecipients} need not read, if there is one. */
export function cachedVersion(): string | undefined {
  return cache?.version;
}

/** The distinct types of those events that have a tenant. */
export function tenantEventTypes(events: readonly StoredEvent[]): readonly string[] {
  return [...new Set(events.filter(hasTenant).map(({ event }) => event.type))];
}

/** The statement that begins to lock the subscriptions of these events. Pass its result to {@link readRecipients}. */
export function lockRecipients(events: readonly StoredEvent[]): Statement {
  const types = tenantEventTypes(events);
  return { name: "deliveries.lock-list", text: LOCK_LIST, values: [encodeArray("text", types)] };
}

/**
 * Returns what finds the subscriptions of each of these events, or undefined if they have none. Changes to those
 * subscriptions wait until `tx` ends.
 */
export async function readRecipients(
  tx: Tx,
  events: readonly StoredEvent[],
  { rows }: LockedRecipients,
): Promise<Matcher<Recipient> | undefined> {
  const ofOperator = await operatorMatcher(tx, rows[0]!.version);
  const ofTenants = await tenantMatcher(tx, events.filter(hasTenant), new Set(rows[0]!.types));
  if (ofOperator === undefined || ofTenants === undefined) return ofOperator ?? ofTenants;
  return (examined) => [...ofOperator(examined), ...ofTenants(examined)];
}

/**
 * Waits for the fan-outs in progress that could match the subscriptions of a tenant (null: the operator), and holds back
 * new ones until `tx` ends. Take any queue lock before this.
 */
export async function changeRecipients(tx: Tx, tenant: string | null): Promise<void> {
  await tx.query({ text: `set local lock_timeout = '${LOCK_TIMEOUT}'` });
  if (tenant !== null) {
    const text = "select pg_advisory_xact_lock(hashtext('weir.tenants'), delivery.tenant_lock($1))";
    await tx.query({ text, values: [tenant] });
    return;
  }
  await tx.query({ text: "select pg_advisory_xact_lock(hashtext('weir.subscriptions'))" });
  await tx.query({ text: "update delivery.subscription_list set version = gen_random_uuid()" });
  cache = undefined;
}

/** Whether an update changes something that storing has read, and so needs {@link changeRecipients}. */
export function affectsRecipients(before: Subscription, after: Subscription): boolean {
  const fields = Object.keys(FIELDS) as (keyof typeof FIELDS)[];
  return fields.some((field) => before[field] !== after[field]) || fairByOf(before) !== fairByOf(after);
}

/** The field by which a subscription groups its deliveries, if it does. */
export function fairByOf({ destination }: Recipient): string | undefined {
  return destination.kind === "pull" ? destination.fairBy : undefined;
}

function hasTenant({ event }: StoredEvent): boolean {
  return tenantOf(event) !== undefined;
}

async function operatorMatcher(tx: Tx, version: string): Promise<Matcher<Recipient> | undefined> {
  if (cache?.version === version) return cache.matcher;
  const { rows } = await tx.query<Row>({
    text: `select ${COLUMNS} from delivery.subscription where tenant is null and deleted_at is null`,
  });
  const filters = prepareOperatorFilters(rows);
  const matcher = rows.length === 0 ? undefined : createMatcher(filters);
  cache = { version, matcher };
  return matcher;
}

async function tenantMatcher(
  tx: Tx,
  owned: readonly StoredEvent[],
  publicTypes: ReadonlySet<string>,
): Promise<Matcher<Recipient> | undefined> {
  const visibleTo = ({ event }: StoredEvent) => (publicTypes.has(event.type) ? tenantOf(event) : undefined);
  const tenants = new Set(owned.flatMap((stored) => visibleTo(stored) ?? []));
  if (tenants.size === 0) return undefined;
  const { rows } = await tx.query<Row>({
    name: "deliveries.lock-tenants",
    text: `select ${COLUMNS} from delivery.lock_tenant_subscriptions($1::text[])`,
    values: [encodeArray("text", [...tenants])],
  });
  if (rows.length === 0) return undefined;

  const evaluators = new Map(rows.map((row) => [row.filter, evaluatorOf(row)]));
  const byTenant = Map.groupBy<string | undefined, Row>(rows, ({ tenant }) => tenant!);
  return (examined) =>
    byTenant.get(visibleTo(examined.stored))?.filter(({ filter }) => evaluators.get(filter)!(examined, 0)) ??
    [];
}

function evaluatorOf(row: Row): Evaluator {
  const known = prepared.byText.get(row.filter);
  if (known !== undefined) return known;
  if (prepared.length > MAX_PREPARED_LENGTH) prepared = { byText: new Map(), length: 0 };
  const evaluator = createEvaluator(selectionOf(row));
  prepared.byText.set(row.filter, evaluator);
  prepared.length += row.filter.length;
  return evaluator;
}
