import { describeShortage, readSlots, SLOTS_REMEDY } from "#postgres/db/budget/slots.ts";
import { DISK_REMEDY, hasFullDisk } from "#postgres/db/health/disk.ts";
import { FULL_DISK, NO_SLOTS } from "#postgres/db/errors.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findReadOnlyCause } from "#postgres/db/health/read-only.ts";
import { type EventLogKind } from "#runtime/settings/event-log/kind.ts";

import { type StatusFinding } from "./finding.ts";

const SLOTS_TIMEOUT_MS = 2_000;

/** Finds that the primary rejects writes or connections. Rejects if it is unavailable. */
export async function checkPostgres(database: Database, logKind: EventLogKind): Promise<StatusFinding[]> {
  const about = { status: "problem", resource: "" } as const;
  // Together, so that they wait in the control connection's queue only once.
  const [readOnly, isFull, slots] = await Promise.all([
    findReadOnlyCause(database),
    hasFullDisk(database.probes),
    readSlots(database.probes, SLOTS_TIMEOUT_MS),
  ]);
  const ingest = logKind === "postgres" ? " New events are refused." : "";
  if (isFull) {
    const message = `Workers can neither store nor deliver.${ingest} ${DISK_REMEDY}`;
    return [{ ...about, code: "DATABASE_FULL", title: `PostgreSQL ${FULL_DISK}`, message }];
  }
  if (readOnly !== undefined) {
    const effect = "Workers can neither store nor deliver, and they are shown as missing.";
    const message = `${readOnly.message}${ingest} ${effect} ${readOnly.remedy}`;
    return [{ ...about, code: "DATABASE_READ_ONLY", title: "PostgreSQL rejects writes", message }];
  }
  // A pooler's limit shows only in its refusals.
  const refusal = database.refusal?.();
  if (slots.free > 0 && refusal === undefined) return [];
  const lastError =
    slots.free > 0 ? `A connection was refused: ${refusal!.message}.` : describeShortage(slots);
  return [
    {
      ...about,
      code: "DATABASE_NO_SLOTS",
      title: `PostgreSQL ${NO_SLOTS}`,
      message: SLOTS_REMEDY,
      lastError,
    },
  ];
}
