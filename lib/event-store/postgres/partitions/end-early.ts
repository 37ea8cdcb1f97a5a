import { type Age } from "#core/store/age.ts";
import { periodAt, periodOfSize, periodsIn, preparedSpan, uncovered } from "#core/store/periods.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { readExpiredBefore } from "#postgres/retention/short-parts.ts";
import { type Logger } from "#runtime/log.ts";

import { endPartsAt } from "../retention/catalog.ts";
import { listPartitions, PARTITIONS, unusedName } from "./catalog.ts";
import { changePartitions, lockEvents, waitingLonger } from "./change.ts";
import { createPartitions } from "./partitions.ts";
import { attachTable, timeIsIn } from "./tables.ts";

// Attaching a table with new bounds reads all of it while storing waits, unless a constraint proves the bounds. A
// constraint can be validated while storing continues. Meanwhile an event beyond the new end would have to wait, so the
// end is at least a day away, and the constraint never stays.

const CONSTRAINT = "ends_early";
const DROP_CONSTRAINT = `drop constraint if exists ${CONSTRAINT}`;
/** For each statement that storing waits behind. */
const BLOCKING_MS = 1_000;

/**
 * Ends the current partition early if it is larger than the retention calls for, so that it expires sooner. If a lock is
 * not granted, or the partition cannot be read within the statement timeout, it logs that and changes nothing. Safe to
 * call from several processes at once, and cleans up after one that was killed.
 *
 * @param asSoonAsPossible ends it with the first day that it can, whatever the retention.
 * @throws if the constraint could not be removed. Call it again soon.
 */
export async function endPartitionEarly(
  db: Database,
  now: Date,
  log: Logger,
  retention?: Age,
  asSoonAsPossible = false,
): Promise<void> {
  try {
    const mayEnd = retention !== undefined || asSoonAsPossible;
    const partition = mayEnd ? await shorten(db, now.getTime(), retention, asSoonAsPossible) : undefined;
    if (partition !== undefined) log.info("Table partition ended early", { partition });
  } catch (error) {
    log.warn("The current table partition could not be ended early, which will be retried", { error });
  }
  if ((await listConstrained(db.pool)).length === 0) return;
  await changePartitions(db, async (tx) => {
    for (const name of await listConstrained(tx)) {
      await reserve(tx, name);
      await tx.query({ text: `alter table events.${name} ${DROP_CONSTRAINT}` });
    }
  });
}

/** Returns the partition's new name, or undefined if it ends soon enough. */
async function shorten(
  db: Database,
  now: number,
  retention: Age | undefined,
  asSoonAsPossible: boolean,
): Promise<string | undefined> {
  const old = (await listPartitions(db.pool)).find(({ from, before }) => from <= now && now < before);
  if (old === undefined) return undefined;
  const table = `events.${old.name}`;
  const { rows } = await db.pool.query<{ max: Date | null }>(`select max(occurred_at) from ${table}`);
  // The short parts of the next partition must not overlap the time that has expired from those of this one.
  const lastExpired = (await readExpiredBefore(db.pool, old.before)) - 1;
  const last = Math.max(now + DAY_MS, rows[0]!.max?.getTime() ?? now, lastExpired);
  const end = (asSoonAsPossible ? periodOfSize(last, "day") : periodAt(last, retention, now)).before;
  if (end >= old.before) return undefined;
  const span = { from: old.from, before: end };
  const rest = { from: end, before: Math.min(old.before, preparedSpan(retention, now).before) };
  await changePartitions(db, async (tx) => {
    // Replacing another worker's constraint would undo its validation.
    if ((await listConstrained(tx)).includes(old.name)) return;
    await reserve(tx, old.name);
    await tx.query({
      text: `alter table ${table} add constraint ${CONSTRAINT} check (${timeIsIn(span)}) not valid`,
    });
  });
  await db.pool.query(`alter table ${table} validate constraint ${CONSTRAINT}`);
  return changePartitions(db, async (tx) => {
    const name = await unusedName(tx, span);
    await reserve(tx, old.name);
    await lockEvents(tx);
    await endPartsAt(tx, old.name, end);
    await tx.query({
      text: `alter table events.event detach partition ${table}; alter table ${table} rename to ${name}`,
    });
    await attachTable(tx, "event", name, span);
    await tx.query({ text: `alter table events.${name} ${DROP_CONSTRAINT}` });
    const existing = await listPartitions(tx);
    await createPartitions(
      tx,
      periodsIn(rest, retention, now).flatMap((period) => uncovered(period, existing)),
    );
    return name;
  });
}

/** Names the partitions that are being ended early. */
export async function listConstrained(db: Pick<Tx, "query">): Promise<readonly string[]> {
  const { rows } = await db.query<{ name: string }>({
    text: `select name from ${PARTITIONS} join pg_constraint on conrelid = partitions.oid and conname = '${CONSTRAINT}'`,
  });
  return rows.map(({ name }) => name);
}

/** Waits for a vacuum or a validation with a lock that storing does not queue behind, and then limits each statement. */
async function reserve(tx: Tx, name: string): Promise<void> {
  await waitingLonger(tx, () =>
    tx.query({ text: `lock table events.${name} in share update exclusive mode` }),
  );
  await tx.query({ text: `set local statement_timeout = ${BLOCKING_MS}` });
}
