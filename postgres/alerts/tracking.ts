import { randomUUID } from "node:crypto";

import { type ProblemNotice } from "#core/alerts/event.ts";
import { type Observation, track } from "#core/alerts/tracking.ts";

import { databaseTime } from "../db/clock.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { notices } from "../schema/tables/deliveries.ts";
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
    const bodies = announcements.map((each) =>
      JSON.stringify({ id: randomUUID(), ...each } satisfies ProblemNotice),
    );
    await orm(tx)
      .insert(notices)
      .values(bodies.map((body) => ({ kind: "problem" as const, body })));
    await tx.query({ text: `notify ${PROBLEMS_CHANNEL}` });
  });
}
