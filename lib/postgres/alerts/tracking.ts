import { randomUUID } from "node:crypto";

import { type ProblemNotice } from "#core/alerts/event.ts";
import { type Observation, track } from "#core/alerts/tracking.ts";
import { formatSubscriptionName } from "#core/subscriptions/name.ts";

import { databaseTime } from "../db/clock.ts";
import { and, eq, isNull } from "../db/drizzle.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { notices, subscriptions } from "../schema/tables/deliveries.ts";
import { alertState } from "../schema/tables/status.ts";

/** Notified when a notice of the kind "problem" is queued. */
export const PROBLEMS_CHANNEL = "weir_problems";

/** Saves what a server has found, and queues the events that are due in the same transaction, so each is queued once. */
export async function recordObservation(db: Database, observation: Observation): Promise<void> {
  // Locking a row is a write, which a healthy, idle installation can do without.
  if ([...observation.findings.values()].every((found) => found.length === 0)) {
    const [state] = await orm(db.pool).select().from(alertState);
    if (state!.tracked.length === 0) return;
  }
  await transaction(db, async (tx) => {
    const [state] = await orm(tx).select().from(alertState).for("update");
    const now = Number((await databaseTime(tx)) / 1_000n);
    const { tracked, announcements } = track(state!.tracked, observation, now);
    await orm(tx).update(alertState).set({ tracked });
    if (announcements.length === 0) return;
    const paused = await listPaused(tx);
    const bodies = announcements.map((each) =>
      JSON.stringify({
        id: randomUUID(),
        ...each,
        isPaused: paused.has(each.finding.resource),
      } satisfies ProblemNotice),
    );
    await orm(tx)
      .insert(notices)
      .values(bodies.map((body) => ({ kind: "problem" as const, body })));
    await tx.query({ text: `notify ${PROBLEMS_CHANNEL}` });
  });
}

/** The names of the operator's paused subscriptions. */
async function listPaused(tx: Tx): Promise<ReadonlySet<string>> {
  const { id, state, tenant, deletedAt } = subscriptions;
  const rows = await orm(tx)
    .select({ id })
    .from(subscriptions)
    .where(and(eq(state, "PAUSED"), isNull(tenant), isNull(deletedAt)));
  return new Set(rows.map((row) => formatSubscriptionName(row.id)));
}
