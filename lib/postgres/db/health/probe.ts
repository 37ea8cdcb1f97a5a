import { publicTextOf } from "#core/public-text.ts";
import { type Outage } from "#runtime/dependency.ts";

import { DISK_REMEDY, hasFullDisk, wasDiskFull } from "./disk.ts";
import { conditionOf, FULL_DISK, isDiskFull, isOutOfSlots } from "../errors.ts";
import { type Database } from "../pool.ts";
import { findReadOnlyCause, type ReadOnlyCause } from "./read-only.ts";

/**
 * Says why the database is unavailable, or undefined if it is available. The pools' timeouts limit it, so a slow
 * login is not an outage.
 *
 * @param asked a statement that is running on the probe connection anyway, and so saves one.
 */
export function probe(db: Database, name?: string, asked?: Promise<unknown>): Promise<Outage | undefined> {
  return Promise.all([asked ?? db.probes.query("select 1"), connectIfNoneIdle(db)]).then(
    () => undefined,
    (error: unknown) => outageOf(db, error, name),
  );
}

/**
 * The next caller would need a new connection, which the server may reject even though the probe connection still
 * works.
 */
async function connectIfNoneIdle(db: Database): Promise<void> {
  if (db.wouldConnect()) (await db.pool.connect()).release();
}

/** Describes an error that made a database unusable. */
export function outageOf(db: Database, error: unknown, name: string = "PostgreSQL"): Outage {
  // A server that cannot write its WAL stops, and from then on only refuses connections.
  const isFull = isDiskFull(error) || wasDiskFull(db.probes);
  const cause = isOutOfSlots(error) ? "NO_SLOTS" : isFull ? "DISK_FULL" : "UNAVAILABLE";
  const condition =
    cause === "DISK_FULL" ? "is unavailable, and last reported a full disk" : conditionOf(error);
  const text = `${name} ${condition}: ${publicTextOf(error)}`;
  const hasMessage = error instanceof Error && error.message !== "";
  return { cause, text, ...(hasMessage && { privateText: `${name} ${condition}: ${error.message}` }) };
}

/** Why a database that responds cannot write. Undefined also if it is unavailable, which {@link probe} reports. */
export async function probeWrites(
  db: Database,
  asked: Promise<ReadOnlyCause | undefined> = findReadOnlyCause(db),
): Promise<string | undefined> {
  try {
    const readOnly = await asked;
    if (await hasFullDisk(db.probes)) return `PostgreSQL ${FULL_DISK}. ${DISK_REMEDY}`;
    return readOnly && `${readOnly.message} ${readOnly.remedy}`;
  } catch {
    return undefined;
  }
}
