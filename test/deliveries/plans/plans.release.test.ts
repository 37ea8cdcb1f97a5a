import { afterAll, beforeAll, expect, it } from "vitest";

import { type Database } from "#postgres/db/pool.ts";
import { QUEUE_SETTINGS } from "#postgres/subscriptions/queue.ts";

import { openDatabase } from "../../support/postgres/fixture.ts";
import { createTestDatabase } from "../../support/database.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { type ExplainingPostgres, type Scan, startExplainingPostgres } from "./scans.ts";
import { runWorkload } from "./workload.ts";

// docs/internals/decisions/delivery-plans.md says how to write a statement that passes.

const resources = new AsyncDisposableStack();
let postgres: ExplainingPostgres;
let fixture: DeliveryFixture;
let db: Database;
beforeAll(async () => {
  postgres = resources.use(await startExplainingPostgres());
  const { url } = await createTestDatabase(postgres.url);
  db = resources.use(openDatabase(url, { settings: QUEUE_SETTINGS }));
  await db.pool.query("analyze delivery.delivery");
  // The other roles find deliveries by id or event alone, and rightly read a tiny table in full.
  const env = { WEIR_WORKER_ROLES: "persist,deliver" };
  fixture = resources.use(await startDeliveryFixture({ databaseUrl: url, env, serve: true, workers: false }));
});
afterAll(() => resources.disposeAsync());

/** Without a condition on this column, a scan of the index reads a whole subscription, or the whole table. */
const NARROWED_BY: Readonly<Record<string, RegExp>> = {
  delivery_pkey: /\(id /,
  delivery_event_idx: /\(occurred_at/,
  delivery_state_idx: /\(state /,
  delivery_order_idx: /\(order_key /,
  delivery_latest_idx: /\(coalesce_key /,
  // Or the scan reads only the isolated deliveries.
  delivery_group_idx: /\(group_key |::integer = 1/,
  delivery_age_idx: /\(age_from /,
};

/** Conditions that have an index of their own, so that no scan should test them row by row. */
const NEVER_FILTERED = /\((id = (?!\(hashed)|event_hash =|leased_at IS NOT NULL)/;

/** A wrong index in a statement that runs once adds too few rows to show in the total. */
function isMisplanned({ node }: Scan): boolean {
  // A bitmap scan cannot stop early, which does no harm in a lookup by id.
  const bitmap = node.Plans?.find((child) => child["Node Type"] === "Bitmap Index Scan");
  if (bitmap?.["Index Name"] === "delivery_pkey") return false;
  const { "Index Name": index, "Index Cond": condition = "", Filter: filter = "" } = node;
  // To remove a subscription, any of its deliveries will do.
  if (index === "delivery_state_idx" && /^\(subscription = [^ ]+$/.test(condition)) return filter !== "";
  if (index === undefined || NARROWED_BY[index]?.test(condition) === false) return true;
  return ["delivery_due_idx", "delivery_state_idx"].includes(index) && NEVER_FILTERED.test(filter);
}

const describeScan = ({ node, statement }: Scan): string =>
  `${node["Index Name"] ?? node["Node Type"]} on ${node["Index Cond"]} with the filter ${node.Filter}, in: ${statement.slice(0, 200)}`;

/** Metrics and alerts count the backlog on a timer. Only the largest count is added, so that the machine's speed does not matter. */
function rowsIn(scans: readonly Scan[]): number {
  let [total, largestCount] = [0, 0];
  for (const { node, rowsRead } of scans) {
    if (node["Index Name"] === "delivery_backlog_idx") largestCount = Math.max(largestCount, rowsRead);
    else total += rowsRead;
  }
  return total + largestCount;
}

// The second case has the statistics of what the first left behind.
it.each(["an empty table", "other subscriptions"])(
  "ten times the deliveries read at most fifteen times the rows, with the statistics of %s",
  { timeout: 120_000 },
  async () => {
    await db.pool.query("analyze delivery.delivery");
    const few = await postgres.scansDuring(() => runWorkload(fixture, db, 200));
    const many = await postgres.scansDuring(() => runWorkload(fixture, db, 2_000));

    expect(rowsIn(many)).toBeGreaterThan(2_000);
    expect.soft(rowsIn(many) / rowsIn(few)).toBeLessThanOrEqual(15);
    expect([...new Set([...few, ...many].filter(isMisplanned).map(describeScan))]).toEqual([]);
  },
);
